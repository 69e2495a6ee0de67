package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/vmimport"
	"github.com/duet-ft/duet/hvd/diskimage/ovf"
)

// onESXi recognizes the URL of a .vmx on a datastore.
func onESXi(word string) bool {
	u, err := url.Parse(word)
	return err == nil && u.Host != "" && strings.HasPrefix(u.Path, "/folder/") && strings.EqualFold(path.Ext(u.Path), ".vmx")
}

// importESXi has a host fetch a VM from ESXi.
func importESXi(ctx context.Context, e env) error {
	w, err := parseWishes(e.args[1:])
	if err != nil {
		return err
	}
	if e.on("dry-run") {
		return e.misuse("--dry-run uses no host, and only a host reads from ESXi; the web UI shows the plan before it imports")
	}
	from := api.ESXiSource{URL: e.args[0], User: e.text("esxi-user"), Fingerprint: e.text("esxi-fingerprint")}
	if from.Fingerprint == "" {
		if from.Fingerprint, err = e.confirmESXi(ctx, from); err != nil {
			return err
		}
	}
	if from.Password, err = e.readSecret(ctx, "Password of "+from.User+" on ESXi: "); err != nil {
		return err
	}
	found, err := e.inspectESXi(ctx, from)
	if err != nil {
		return err
	}
	h, err := bounded(ctx, e.timeout, e.client.Host)
	if err != nil {
		return err
	}
	m := ovf.Machine{Name: found.Name, MemoryMiB: found.MemoryMiB, Processors: found.Processors, MACs: found.MACs}
	patch, err := w.patchFor(m)
	if err != nil {
		return err
	}
	for _, what := range found.LeftOut {
		e.note("left out: %s", what)
	}
	for _, note := range vmimport.NewPlan(m, h, w.Options, patch).Notes {
		e.note("%s", note)
	}
	o := api.ImportOptions{Patch: patch, SizeBytes: w.Size, Fix: e.on("fix") || e.on("mend")}
	return e.runJob(ctx, func(ctx context.Context) (api.Job, error) {
		return e.client.ImportESXi(ctx, api.ESXiImport{From: from, VM: w.Name, Options: o, SectorBytes: e.sectorBytes()})
	})
}

func (e env) inspectESXi(ctx context.Context, from api.ESXiSource) (api.ImportFound, error) {
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	return e.client.InspectESXi(ctx, from)
}

// confirmESXi has a person compare the fingerprint that the host sees. --yes can't do that.
func (e env) confirmESXi(ctx context.Context, from api.ESXiSource) (string, error) {
	_, err := e.inspectESXi(ctx, from)
	unknown, ok := errors.AsType[*api.Error](err)
	if !ok || unknown.HostKey == "" {
		return "", err
	}
	e.note("ESXi's certificate has the SHA-256 fingerprint %s", unknown.HostKey)
	if !e.interactive() {
		return "", fmt.Errorf("%w: if ESXi's console shows that fingerprint, give it by --esxi-fingerprint", errUsage)
	}
	return unknown.HostKey, e.ask(ctx, "Does ESXi's console show the same, under View Support Information?")
}
