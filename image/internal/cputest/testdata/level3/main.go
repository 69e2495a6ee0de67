// Command level3 is a guest's first program. It is compiled for x86-64-v3, so Go's runtime ends it on a lesser processor, as the C library of RHEL 10 does.
package main

import (
	"fmt"
	"time"
)

func main() {
	fmt.Println("the program for x86-64-v3 runs")
	time.Sleep(24 * time.Hour) // Linux panics when its first program ends
}
