package hostset

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"

	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/proxy"
)

// maxSections bounds all sections together, in bytes of JSON within JSON: with the other fields of
// the pair, they must fit into one call to the partner.
const maxSections = 24 << 10

// section is a field of the pair whose paths are in a JSON file of their own.
type section struct {
	path  func(config string) string
	load  func(config string) (any, error)
	parse func(text []byte) (any, error)
}

// Each channel of the alerts is one path, such as "alerts.mail", with an object as its value. So a
// channel has one version, and changes made on both hosts can't add up to half a channel.
var sections = map[string]section{
	Alerts: newSection(hostcfg.AlertsPath, hostcfg.LoadAlerts, hostcfg.ParseAlerts),
	Backup: newSection(hostcfg.BackupPath, hostcfg.LoadBackup, parseBackup),
	Proxy:  newSection(proxy.Path, proxy.Load, proxy.Parse),
}

// The paths of these sections change their version together, so that concurrent changes on both
// hosts can't combine one server's password with another's address.
var jointPaths = append(pathsOf[hostcfg.Backup](Backup), pathsOf[proxy.Settings](Proxy)...)

func pathsOf[T any](section string) (paths []string) {
	for f := range reflect.TypeFor[T]().Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		paths = append(paths, section+"."+name)
	}
	return paths
}

func newSection[T any](path func(string) string, load func(string) (*T, error), parse func([]byte) (*T, error)) section {
	return section{path, func(config string) (any, error) { return load(config) }, func(b []byte) (any, error) { return parse(b) }}
}

func sectionValues(name string, content any) Values {
	b, _ := json.Marshal(content) // it has only strings and numbers
	return Values{}.merged(map[string]json.RawMessage{name: b})
}

// sectionFile is the content of a section's file.
func (v Values) sectionFile(name string) []byte {
	top := map[string]json.RawMessage{name: []byte("{}")}
	_ = json.Unmarshal(v.only(name).object(), &top) // without values, the empty object stays
	return append(top[name], '\n')
}

// checkedSections returns the sections' values in canonical form.
func (v Values) checkedSections() (Values, error) {
	checked := Values{}
	for name, s := range sections {
		content, err := s.parse(v.sectionFile(name))
		if err != nil {
			return nil, withoutPlace(err)
		}
		checked = checked.with(sectionValues(name, content))
	}
	if b, _ := json.Marshal(checked); len(b) > maxSections && checked.Has(Backup, Proxy) {
		return nil, fmt.Errorf("backup, alerts and proxy have %d bytes together, and may have %d: give fewer certificates or keys", len(b), maxSections)
	}
	return checked, nil
}
