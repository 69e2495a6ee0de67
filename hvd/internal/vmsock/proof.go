package vmsock

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"

	"github.com/duet-ft/duet/hvd/internal/stamp"
)

const (
	// proofName is the file with the host's last proof of the VM's writes to the volume.
	proofName = "proof.json"
	// lacksPrefix begins the last line of a process whose volume has gone back in time.
	lacksPrefix = "volume lacks "
)

// Proof returns what the process knows the volume to hold.
func (c *Client) Proof(ctx context.Context) (p stamp.Proof, err error) {
	return p, c.get(ctx, "/proof", &p)
}

// SaveProof stores the host's proof for a process that is about to start.
func SaveProof(dir string, p stamp.Proof) error {
	path := filepath.Join(dir, proofName)
	if err := os.RemoveAll(path); err != nil {
		return err
	}
	// A confined process may have written to the directory, so no link is followed.
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	return json.NewEncoder(f).Encode(stamp.Proof{Era: p.Era, Mark: p.Mark})
}

// LoadProof returns what SaveProof stored, or the zero Proof.
func LoadProof(dir string) (p stamp.Proof) {
	if !load(dir, proofName, &p) {
		return stamp.Proof{}
	}
	return p
}

// LacksLine is the line by which a process reports what the volume lacks, before it ends.
func LacksLine(p stamp.Proof) string {
	b, _ := json.Marshal(p) // it has only numbers and a time
	return lacksPrefix + string(b)
}

// ParseLacks reads such a line.
func ParseLacks(line string) (p stamp.Proof, ok bool) {
	rest, ok := strings.CutPrefix(line, lacksPrefix)
	return p, ok && json.Unmarshal([]byte(rest), &p) == nil
}
