package platform

import (
	"reflect"
	"testing"
)

func TestProcessor(t *testing.T) {
	for _, c := range []struct {
		text string
		want Hardware
	}{
		{"", Hardware{}},
		{
			"processor\t: 0\nmodel name\t: AMD EPYC\nmicrocode\t: 0xa1\nflags\t\t: fpu svm npt\n\nprocessor\t: 1\nmodel name\t: other\n",
			Hardware{CPU: "AMD EPYC", Microcode: "0xa1", Virtual: "SVM", Nested: true},
		},
		{
			"model name\t: Intel\nflags\t\t: fpu vmx\nvmx flags\t: vnmi ept vpid\n",
			Hardware{CPU: "Intel", Virtual: "VMX", Nested: true},
		},
	} {
		if got := processor([]byte(c.text)); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%q: %+v, want %+v", c.text, got, c.want)
		}
	}
}
