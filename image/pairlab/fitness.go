package pairlab

import (
	"context"
	"fmt"

	"github.com/duet-ft/duet/image/lab/ether"
)

// A host's NICs, for lab.Host.Plug. It has the one for storage by Config.StorageNetwork.
const (
	ManagementNIC = 0
	DirectNIC     = 1
	StorageNIC    = 2
)

// cableStorage makes the network for storage, if the pair is to have one.
func (p *Pair) cableStorage() error {
	if !p.cfg.StorageNetwork {
		return nil
	}
	network, err := p.Lab.NewStorage()
	if err != nil {
		return err
	}
	p.storagePorts = map[string][]*ether.Port{}
	for _, name := range Names {
		port, err := network.NewPort("storage-" + name)
		if err != nil {
			return err
		}
		p.storagePorts[name] = []*ether.Port{port}
	}
	return nil
}

// StoragePorts are where a host is plugged into the network for storage; none without one.
func (p *Pair) StoragePorts(name string) []*ether.Port { return p.storagePorts[name] }

// WaitFit waits until neither host is unfit.
func (p *Pair) WaitFit(ctx context.Context) error {
	return p.wait(ctx, "both hosts to be fit", func(ctx context.Context) (bool, string) {
		for _, name := range Names {
			h, err := p.API(name).Host(ctx)
			if err != nil {
				return false, err.Error()
			}
			if h.Unfit != "" {
				return false, fmt.Sprintf("host %s: %s", name, h.Unfit)
			}
		}
		return true, ""
	})
}
