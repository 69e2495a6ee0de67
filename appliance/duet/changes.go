package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/duet-ft/duet/hvd/daemon/vmimport"
	"github.com/duet-ft/duet/hvd/volume/vmfield"
)

// object is one of JSON: a definition, a part of one, or a merge patch, in which nil returns a field to what Duet chooses. The host may know
// more fields than this program, so they aren't those of a struct.
type object = map[string]any

// changes are what FIELD=VALUE on a command line say of a VM.
type changes struct {
	fields object         // of the definition
	cloud  object         // of its cloud_init
	start  object         // of its start
	buses  object         // of single disks, by their names
	cards  map[int]object // by their numbers, from 1; nil removes a card, and one without fields is new
}

var (
	cardFields = []string{"mac", "vlan", "mtu", "disconnected"}
	cardName   = regexp.MustCompile(`^nic([1-9][0-9]?)?$`)
)

// parseChanges reads FIELD=VALUE, and the files that they name.
func parseChanges(assignments []string) (c changes, err error) {
	c = changes{fields: object{}, cloud: object{}, start: object{}, buses: object{}, cards: map[int]object{}}
	for _, a := range assignments {
		word, value, assigned := strings.Cut(a, "=")
		if word = strings.ToLower(strings.TrimSpace(word)); word == "ram" {
			word = "memory"
		}
		f, twice := vmfield.Find(word), false
		parent, inner, nested := strings.Cut(f.Name, ".")
		switch card := cardName.FindStringSubmatch(word); {
		case !assigned || word == "":
			err = fmt.Errorf("%w: %.60q: expected FIELD=VALUE, such as memory=4G", errUsage, a)
		case card != nil:
			n, _ := strconv.Atoi(card[1]) // 0 for "nic"
			_, twice = c.cards[max(n, 1)]
			c.cards[max(n, 1)], err = parseCard(word, value)
		case word == "notes":
			_, twice = c.fields[word]
			c.fields[word], err = notesValue(value)
		case nested && inner == "bus":
			_, twice = c.buses[parent]
			c.buses[parent] = typedValue(vmfield.Find("disks.bus"), value)
		case nested && parent == "cloud_init":
			_, twice = c.cloud[inner]
			c.cloud[inner], err = cloudValue(inner, value)
		case nested && parent == "start":
			_, twice = c.start[inner]
			c.start[inner] = typedValue(f, value)
		default:
			_, twice = c.fields[f.Name]
			word, c.fields[f.Name] = f.Name, typedValue(f, value)
			if _, text := c.fields[f.Name].(string); text && f.Type == vmfield.Bool {
				err = fmt.Errorf("%s=%.40s: expected yes or no", word, value)
			}
		}
		if twice {
			err = fmt.Errorf("%w: %s is given twice", errUsage, word)
		}
		if err != nil {
			return c, err
		}
	}
	return c, c.contradiction()
}

// typedValue is a field's value in JSON. What isn't of its type stays a text, and the host says
// what it expects.
func typedValue(f vmfield.Field, text string) (v any) {
	if lower := strings.ToLower(text); f.Type == vmfield.Bool {
		text = cmp.Or(map[string]string{"yes": "true", "on": "true", "no": "false", "off": "false"}[lower], lower)
	} else if slices.Contains(f.Choices, lower) || f.Name == "start.after" {
		text = lower
	}
	switch n, err := strconv.Atoi(strings.TrimSpace(text)); {
	case text == "":
		return nil
	case f.Type == vmfield.List:
		return strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune(` ,;[]"`, r) })
	case f.Type == vmfield.Number && err == nil:
		return n
	case slices.Contains([]string{vmfield.Number, vmfield.Bool, vmfield.Object}, f.Type) && json.Unmarshal([]byte(text), &v) == nil:
		return v
	}
	return text
}

// contradiction is the error for two ways to say the same thing.
func (c changes) contradiction() error {
	first, named := c.cards[1]
	for _, field := range cardFields {
		_, plain := c.fields[field]
		if _, inCard := first[field]; plain && (inCard || named && first == nil) {
			return fmt.Errorf("%w: %s= and nic= are both about the first network card: give one of them", errUsage, field)
		}
	}
	if _, all := c.fields["more_nics"]; all && len(c.cards) > 0 {
		return fmt.Errorf("%w: give more_nics= or single cards, not both", errUsage)
	}
	if _, all := c.fields["start"]; all && len(c.start) > 0 {
		return fmt.Errorf("%w: give start= or its single fields, not both", errUsage)
	}
	if c.fields["cloud_init"] != nil && len(c.cloud) > 0 {
		return fmt.Errorf("%w: give cloud_init= with a value or its single fields, not both", errUsage)
	}
	return nil
}

// parseCard reads what stands behind nic2=.
func parseCard(name, text string) (object, error) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "":
		return nil, nil
	case "new":
		return object{}, nil
	}
	card := object{}
	for part := range strings.SplitSeq(strings.TrimRight(text, ", "), ",") {
		field, value, ok := strings.Cut(part, "=")
		field, value = strings.ToLower(strings.TrimSpace(field)), strings.TrimSpace(value)
		if _, twice := card[field]; twice {
			return nil, fmt.Errorf("%w: %s: %s is given twice", errUsage, name, field)
		}
		if !ok || !slices.Contains(cardFields, field) {
			return nil, fmt.Errorf("%w: %s: %.40q: expected new, nothing, or some of mac, vlan, mtu and disconnected, such as %[2]s=vlan=30,mtu=9000", errUsage, name, part)
		}
		card[field] = typedValue(vmfield.Find(field), value)
	}
	return card, nil
}

// patchFor makes the patch for a VM of the host's.
func (c changes) patchFor(ctx context.Context, e env, name string) ([]byte, error) {
	text, err := e.client.Definition(ctx, name)
	if err != nil {
		return nil, err
	}
	return c.patchOf(name, text)
}

// patchOf makes the patch for a VM's definition.
func (c changes) patchOf(name string, definition []byte) ([]byte, error) {
	var now object
	if err := json.Unmarshal(definition, &now); err != nil {
		return nil, fmt.Errorf("the definition of VM %s: %w", name, err)
	}
	patch, err := c.patch(now)
	if err != nil {
		return nil, err
	}
	return json.Marshal(patch)
}

// patch makes the merge patch for a VM whose definition is now. It is pure.
func (c changes) patch(now object) (object, error) {
	patch := object{}
	maps.Copy(patch, c.fields)
	if _, anew := c.fields["cloud_init"]; len(vmimport.WithoutNil(c.cloud)) > 0 || len(c.cloud) > 0 && now["cloud_init"] != nil && !anew {
		cloud := maps.Clone(c.cloud) // which isn't made only to take something out of it: it would give the guest a further disk
		had, _ := now["cloud_init"].(object)
		for field := range had { // An older host would refuse a field that it doesn't know.
			if anew && cloud[field] == nil {
				cloud[field] = nil
			}
		}
		patch["cloud_init"] = cloud
	}
	if len(c.start) > 0 {
		patch["start"] = c.start
	}
	if len(c.buses) > 0 {
		disks, err := c.withBuses(now)
		if err != nil {
			return nil, err
		}
		patch["disks"] = disks
	}
	if len(c.cards) == 0 {
		return patch, nil
	}
	cards, err := c.changeCards(cardsOf(now))
	if err != nil {
		return nil, err
	}
	first, named := c.cards[1]
	maps.Copy(patch, first)
	if named && first == nil { // the next one takes its place
		for _, field := range cardFields {
			patch[field] = cards[0][field]
		}
		if now["disconnected"] == nil && patch["disconnected"] == nil { // Release 0.3.0 refuses the field.
			delete(patch, "disconnected")
		}
	}
	if len(c.cards) > 1 || first == nil { // else a host of an older release can follow
		patch["more_nics"] = cards[1:]
	}
	return patch, nil
}

// cardsOf are all network cards of a definition.
func cardsOf(def object) []object {
	cards := []object{vmimport.WithoutNil(object{"mac": def["mac"], "vlan": def["vlan"], "mtu": def["mtu"], "disconnected": def["disconnected"]})}
	more, _ := def["more_nics"].([]any)
	for _, card := range more {
		fields, _ := card.(object)
		cards = append(cards, vmimport.WithoutNil(fields))
	}
	return cards
}

// changeCards returns the cards as they are to be. Numbers are those from before the command, whatever it removes.
func (c changes) changeCards(cards []object) ([]object, error) {
	had := len(cards)
	for _, n := range slices.Sorted(maps.Keys(c.cards)) {
		switch change := c.cards[n]; {
		case change == nil && n > had:
			return nil, fmt.Errorf("nic%d: there is no such network card to remove: the VM has %d", n, had)
		case change == nil:
			cards[n-1] = nil
		case len(change) == 0 && n <= had:
			return nil, fmt.Errorf("nic%d: the VM has that network card already; nic%d=new adds one", n, had+1)
		case n > len(cards)+1:
			return nil, fmt.Errorf("nic%d: the VM's next network card is nic%d", n, len(cards)+1)
		case n > had:
			cards = append(cards, vmimport.WithoutNil(change))
		default:
			maps.Copy(cards[n-1], change)
			cards[n-1] = vmimport.WithoutNil(cards[n-1])
		}
	}
	if cards = slices.DeleteFunc(cards, func(card object) bool { return card == nil }); len(cards) == 0 {
		return nil, fmt.Errorf("a VM keeps one network card, and this would remove all %d", had)
	}
	return cards, nil
}
