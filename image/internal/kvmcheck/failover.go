package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/duet-ft/duet/image/load"
	"github.com/duet-ft/duet/image/pairlab"
)

const (
	guestCPUs, clientCount = 2, 4
	// rounds is how many answers each client gets before and after a failover.
	rounds = 10
)

// failOver runs Debian's kernel and Redis on a native pair, and kills each host in turn under load.
func failOver(ctx context.Context, dir string) (err error) {
	pair, err := pairlab.Start(ctx, pairlab.Config{
		Dir: filepath.Join(os.TempDir(), "pair"), Native: filepath.Join(dir, nativeHost), KVM: true, CPUs: guestCPUs,
		Images: &pairlab.Images{Guest: filepath.Join(dir, guestDisk), Minimal: true}, StorageNetwork: true, DirectAPI: true,
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, pair.Close()) }()
	say("  Two hosts are up, in namespaces.")
	if err := pair.StartAlone(ctx, pairlab.Names[0]); err != nil {
		return err
	}
	booted, err := pair.Info(ctx)
	if err != nil {
		return err
	}
	fmt.Printf("  Linux has booted on %d vCPUs, and Redis answers.\n", guestCPUs)
	clients, err := load.Start(ctx, load.Config{Dial: pair.Dial, Clients: clientCount, Slots: rounds})
	if err != nil {
		return err
	}
	defer clients.Close()
	for _, name := range pairlab.Names {
		if err := killPrimary(ctx, pair, clients, name); err != nil {
			return err
		}
	}
	_, err = pair.SameGuest(ctx, booted)
	return err
}

// killPrimary kills the host of that name, checks all writes, and starts the host again.
func killPrimary(ctx context.Context, pair *pairlab.Pair, clients *load.Load, name string) error {
	primary, err := pair.WaitProtected(ctx)
	if err != nil {
		return err
	}
	if primary != name {
		return fmt.Errorf("host %s took over although nobody killed %s\n%s", primary, name, pair.Tails())
	}
	ctx, cancel := pair.Step(ctx)
	defer cancel()
	if err := serve(ctx, pair, clients); err != nil {
		return err
	}
	if err := pair.Kill(name); err != nil {
		return err
	}
	if err := serve(ctx, pair, clients); err != nil {
		return err
	}
	found, err := clients.Check(ctx)
	if err := cmp.Or(err, found.Err()); err != nil {
		return err
	}
	if diverged, err := pair.Divergences(ctx, pair.Peer(name)); err != nil || len(diverged) > 0 {
		return cmp.Or(err, fmt.Errorf("the replicas have diverged: %v", diverged))
	}
	fmt.Printf("  Host %s was killed. All %d connections and %d acknowledged writes have survived.\n",
		name, clientCount, found.Acknowledged)
	return pair.Restart(ctx, name)
}

func serve(ctx context.Context, pair *pairlab.Pair, clients *load.Load) error {
	for range rounds {
		if err := clients.Answered(ctx); err != nil {
			return fmt.Errorf("%w\n%s", err, pair.Tails())
		}
	}
	return nil
}
