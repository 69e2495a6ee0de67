package chipset

import (
	"reflect"
	"testing"
)

func TestAPICIsComparable(t *testing.T) {
	if !reflect.TypeFor[APIC]().Comparable() {
		t.Error("programs written against the first release may compare it")
	}
}
