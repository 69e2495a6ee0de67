// Command exercise is appliance/hosttest/exercise as a program of its own: the first one of the tests' small guest.
//
// # Place
//
// image/internal/cputest packs it as a guest's initramfs; hvd/vm's tests run that.
package main

import "github.com/duet-ft/duet/appliance/hosttest/exercise"

func main() { exercise.Main() }
