package main

import "testing"

func TestHostsOnKVMHaveRoomForTheVM(t *testing.T) {
	for o, want := range map[options]int{
		{processors: 1, cpus: 4}:            1,
		{processors: 1, cpus: 1, kvm: true}: 2,
		{processors: 1, cpus: 4, kvm: true}: 5,
		{processors: 8, cpus: 4, kvm: true}: 8,
	} {
		if cfg := o.pair(); cfg.Processors != want || cfg.KVM != o.kvm {
			t.Errorf("%+v: %d processors, KVM %v", o, cfg.Processors, cfg.KVM)
		}
	}
}
