package api

import (
	"context"
	"net/http"
	"net/url"
)

// LUN says how to reach a logical unit. Its fields are those of "volume" in host.json.
type LUN struct {
	Portal       string `json:"portal" example:"\"192.0.2.1:3260\""`
	Target       string `json:"target" example:"\"iqn.2026-01.example:duet\""`
	LUN          int    `json:"lun,omitempty"`
	User         string `json:"user,omitempty"`
	Secret       string `json:"secret,omitempty" settings:"secret"`
	Portal2      string `json:"portal2,omitempty"`
	TargetUser   string `json:"target_user,omitempty"`
	TargetSecret string `json:"target_secret,omitempty" settings:"secret"`
	Digests      bool   `json:"digests,omitempty"`
}

// WitnessChoice is either a small LUN that serves no other purpose, or the address and the code
// that duet witness prints.
type WitnessChoice struct {
	LUN     *LUN   `json:"lun,omitempty"`
	Address string `json:"address,omitempty" example:"\"192.0.2.7:7444\""`
	Code    string `json:"code,omitempty" settings:"secret"`
}

// MirrorSetup makes a mirror of one disk in each host.
type MirrorSetup struct {
	// Disks names one disk in each host of the pair.
	Disks []MirrorChoice `json:"disks"`
	// Witness casts the third vote; nil means none.
	Witness *WitnessChoice `json:"witness,omitempty"`
	// EraseWitness allows a LUN that holds data as the witness. That data is lost.
	EraseWitness bool `json:"erase_witness,omitempty"`
	// Bytes is the volume's size. 0 means that of the smaller disk, less 0.5 % for a smaller spare.
	Bytes int64 `json:"bytes,omitempty"`
}

// MirrorAdoption has a pair use the disks of an earlier mirror, with their data.
type MirrorAdoption struct {
	// Volume is a MirrorLabel.Volume, or its beginning. It may be empty if the disks hold only one.
	Volume string `json:"volume,omitempty" example:"\"8f14e45f\""`
	// Witness casts the third vote, and may be the former one; nil means none.
	Witness *WitnessChoice `json:"witness,omitempty"`
	// EraseWitness allows a LUN that holds other data as the witness. That data is lost.
	EraseWitness bool `json:"erase_witness,omitempty"`
}

// MirrorGrowth enlarges a mirror.
type MirrorGrowth struct {
	// Bytes is the new size; 0 means Mirror.MaxBytes.
	Bytes int64 `json:"bytes,omitempty"`
}

// MirrorKeep settles a scrub's mismatches.
type MirrorKeep struct {
	// Host is the one whose copy is kept. The other copy is overwritten.
	Host string `json:"host" example:"\"a\""`
}

// MirrorChoice is a disk for a mirror.
type MirrorChoice struct {
	// Host is the name of the disk's host. Only a new mirror needs it.
	Host   string `json:"host,omitempty" example:"\"a\""`
	Device string `json:"device" example:"\"/dev/nvme0n1\""`
	// Erase allows a disk that holds data. That data is lost.
	Erase bool `json:"erase,omitempty"`
}

// MirrorWitnessChange gives a mirror another witness, or none.
type MirrorWitnessChange struct {
	// Witness is the new one; nil removes the witness.
	Witness *WitnessChoice `json:"witness,omitempty"`
	// Erase allows a LUN that holds data. That data is lost.
	Erase bool `json:"erase,omitempty"`
}

// MirrorForce starts a mirror from the disk of the host that is asked, without a vote.
type MirrorForce struct {
	// Off names the other host, to confirm that it is powered off.
	Off string `json:"off" example:"\"b\""`
	// Partial allows a disk whose resync is unfinished. It holds a mixture of old and new data.
	Partial bool `json:"partial,omitempty"`
}

// VolumeMove copies the volume between an iSCSI target and the mirror.
type VolumeMove struct {
	// To is the LUN to move to; nil means the mirror.
	To *LUN `json:"to,omitempty"`
	// Erase allows a destination that holds data. That data is lost.
	Erase bool `json:"erase,omitempty"`
}

// The kinds of components of a mirror.
const (
	ComponentMirror  = "mirror"  // whether the volume has two copies or, with the name "scrub", whether they are equal
	ComponentDisk    = "disk"    // a host's disk of the mirror
	ComponentWitness = "witness" // the mirror's third vote
)

// JobMove is the Job.Kind of a VolumeMove.
const JobMove = "move"

// LocalDisks lists the disks of both hosts, or of this one if the partner doesn't answer.
func (c *Client) LocalDisks(ctx context.Context) (list []LocalDisk, err error) {
	return list, c.call(ctx, http.MethodGet, "/v1/volume/disks", nil, &list)
}

// CreateMirror sets a mirror up on both hosts. It becomes the volume of a pair that has none.
func (c *Client) CreateMirror(ctx context.Context, s MirrorSetup) (Mirror, error) {
	return post[Mirror](ctx, c, "/v1/volume/mirror", s)
}

// AdoptMirror has both hosts use the disks of an earlier mirror, and erases none. It becomes the
// volume of a pair that has none. The result may be waiting for a forced start.
func (c *Client) AdoptMirror(ctx context.Context, a MirrorAdoption) (Mirror, error) {
	return post[Mirror](ctx, c, "/v1/volume/mirror/adopt", a)
}

// GrowMirror begins to enlarge the volume to size bytes, or for 0 to Mirror.MaxBytes.
func (c *Client) GrowMirror(ctx context.Context, size int64) (Mirror, error) {
	return post[Mirror](ctx, c, "/v1/volume/mirror/grow", MirrorGrowth{size})
}

// KeepCopy has a host's copy of the last scrub's mismatches written to the other disk.
func (c *Client) KeepCopy(ctx context.Context, host string) (Mirror, error) {
	return post[Mirror](ctx, c, "/v1/volume/mirror/keep", MirrorKeep{host})
}

// SetWitness sets, changes or removes the mirror's witness.
func (c *Client) SetWitness(ctx context.Context, w MirrorWitnessChange) (Mirror, error) {
	return post[Mirror](ctx, c, "/v1/volume/mirror/witness", w)
}

// ReplaceMirrorDisk gives a host another disk, or erases its present one, and starts a resync. An
// empty disk.Host means the host that is asked.
func (c *Client) ReplaceMirrorDisk(ctx context.Context, disk MirrorChoice) (Mirror, error) {
	return post[Mirror](ctx, c, "/v1/volume/mirror/disk?host="+url.QueryEscape(disk.Host), disk)
}

// ForceMirror serves the volume from the disk of the host that is asked. off names the other host,
// which must be powered off. What only that host has written is lost.
func (c *Client) ForceMirror(ctx context.Context, off string) (Mirror, error) {
	return c.ForceMirrorWith(ctx, MirrorForce{Off: off})
}

// ForceMirrorWith is ForceMirror with all options.
func (c *Client) ForceMirrorWith(ctx context.Context, f MirrorForce) (Mirror, error) {
	return post[Mirror](ctx, c, "/v1/volume/mirror/force", f)
}

// ScrubMirror starts a comparison of both disks. Status.Mirror shows its progress and result.
func (c *Client) ScrubMirror(ctx context.Context) (m Mirror, err error) {
	return m, c.call(ctx, http.MethodPost, "/v1/volume/mirror/scrub", nil, &m)
}

// ZeroUnreadable gives up the sectors of Mirror.Unreadable, so that the resync can end. leader is
// Mirror.Leader.
func (c *Client) ZeroUnreadable(ctx context.Context, leader string) (m Mirror, err error) {
	return m, c.call(ctx, http.MethodPost, "/v1/volume/mirror/zero?host="+url.QueryEscape(leader), nil, &m)
}

// UseOlderCopy fills the sectors of Mirror.Unreadable that have an OlderCopy from that, so that the
// resync can end. leader is Mirror.Leader.
func (c *Client) UseOlderCopy(ctx context.Context, leader string) (m Mirror, err error) {
	return m, c.call(ctx, http.MethodPost, "/v1/volume/mirror/older?host="+url.QueryEscape(leader), nil, &m)
}

// LeaveMirror has the partner serve the volume alone, just before this host reboots. It is refused
// while running VMs need this host's disk.
func (c *Client) LeaveMirror(ctx context.Context) error {
	return c.call(ctx, http.MethodPost, "/v1/volume/mirror/leave", nil, nil)
}

// MoveVolume starts a job that copies the volume, and then has both hosts use the copy. All VMs
// must be off.
func (c *Client) MoveVolume(ctx context.Context, m VolumeMove) (Job, error) {
	return post[Job](ctx, c, "/v1/volume/move", m)
}
