//go:build !(linux && amd64)

package main

// checkPlan can't judge a plan here, as hvd/volume doesn't build.
func checkPlan(object) error { return nil }
