package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path"
	"slices"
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
	w, err := e.importWishes()
	if err != nil {
		return err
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
	r, found, err := e.planESXi(ctx, from, w)
	if err != nil {
		return err
	}
	if e.on("dry-run") {
		return dryRun(e, found)
	}
	for _, what := range found.LeftOut {
		e.note("left out: %s", what)
	}
	lines := reportLines(found.Notes, slices.DeleteFunc(slices.Clone(found.Findings), vmimport.IsObstacle))
	for _, line := range lines {
		fmt.Fprintln(e.notes, line)
	}
	if err := e.confirmImport(ctx, found.Findings); err != nil {
		return err
	}
	e.reported = reportLines(found.Notes, found.Findings)
	return e.runJob(ctx, func(ctx context.Context) (api.Job, error) { return e.client.ImportESXi(ctx, r) })
}

// planESXi returns the request for an import, and what the host would make of it.
func (e env) planESXi(ctx context.Context, from api.ESXiSource, w wishes) (r api.ESXiImport, found api.ImportFound, err error) {
	r = api.ESXiImport{From: from, VM: w.Name, SectorBytes: w.SectorBytes}
	r.Options = api.ImportOptions{SizeBytes: w.Size, Fix: w.Fix, VLANs: w.VLANs, TimeZone: w.TimeZone}
	if len(w.cards) > 0 { // a change to a card is made to the cards that it has
		if found, err = e.inspectESXi(ctx, from); err != nil {
			return r, found, err
		}
	}
	if r.Options.Patch, err = w.patchFor(ovf.Machine{MACs: found.MACs}); err != nil {
		return r, found, err
	}
	h, err := bounded(ctx, e.timeout, e.client.Host)
	if err != nil {
		return r, found, err
	}
	if h.SATA == "" { // its release is 0.3.0, which refuses unknown fields
		r.Options.TimeZone = ""
		found, err = e.planForOlderHost(ctx, h, r, w)
		return r, found, err
	}
	found, err = bounded(ctx, e.timeout, func(ctx context.Context) (api.ImportFound, error) { return e.client.PlanESXi(ctx, r) })
	if err == nil && found.Refusal != "" {
		err = errors.New(api.OneLine(found.Refusal))
	}
	return r, found, err
}

// planForOlderHost stands in for a host of 0.3.0, which plans only when it imports.
func (e env) planForOlderHost(ctx context.Context, h api.Host, r api.ESXiImport, w wishes) (api.ImportFound, error) {
	if e.on("dry-run") || len(w.VLANs) > 0 {
		return api.ImportFound{}, errors.New("this host's release has neither --dry-run nor --map-network for a VM on ESXi: update it first")
	}
	found, err := e.inspectESXi(ctx, r.From)
	if err != nil {
		return found, err
	}
	return withOwnPlan(found, h, w.Options, r.Options.Patch), nil
}

// withOwnPlan adds notes and findings to what such a host has found. It names Windows only among
// what is left out.
func withOwnPlan(found api.ImportFound, h api.Host, o vmimport.Options, patch object) api.ImportFound {
	m := ovf.Machine{Name: found.Name, MemoryMiB: found.MemoryMiB, Processors: found.Processors, MACs: found.MACs}
	m.Windows = slices.ContainsFunc(found.LeftOut, func(what string) bool { return strings.Contains(what, "Windows needs virtio") })
	p := vmimport.NewPlan(m, h, o, patch)
	found.Notes, found.Findings = p.Notes, p.Findings
	if m.Windows { // the plan has fields that such a host doesn't set
		found.Notes = []string{"this host's release plans Windows as it does Linux: see windows.md in the manual for the settings that it needs"}
	}
	return found
}

// reportLines has a line for each note and finding.
func reportLines(notes []string, findings []api.DiskFinding) (lines []string) {
	for _, note := range notes {
		lines = append(lines, api.OneLine(note))
	}
	for _, f := range findings {
		lines = append(lines, findingLine(f))
	}
	return lines
}

// tellJobReport prints what a job's report has beyond its text, and beyond the plan.
func (e env) tellJobReport(j api.Job) {
	if j.Report == nil || e.json {
		return
	}
	for _, line := range reportLines(j.Report.Notes, j.Report.Findings) {
		if !strings.Contains(j.Text, line) && !slices.Contains(e.reported, line) {
			fmt.Fprintln(e.notes, line)
		}
	}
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
