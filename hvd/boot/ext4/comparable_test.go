package ext4

import (
	"reflect"
	"testing"
)

func TestFSIsComparable(t *testing.T) {
	if !reflect.TypeFor[FS]().Comparable() {
		t.Error("programs written against the first release may compare it")
	}
}
