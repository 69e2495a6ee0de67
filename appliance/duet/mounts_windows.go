package main

// onOtherDisks is never asked on Windows, whose paths lie below none of mountRoots.
func onOtherDisks(_, _ string) bool { return false }
