package volume

import "encoding/binary"

// Definition.RouterUndecided is kept in the header of a slot, in bytes that older releases ignore.
// A new field in the JSON would make them refuse every VM of the volume.
const (
	undecidedAt      = 32 // u64, a bit for each Definition.Slot
	undecidedValidAt = 40 // 0 if an older release wrote the header
)

func encodeUndecided(header []byte, vms []Definition) {
	var bits uint64
	for _, vm := range vms {
		if vm.RouterUndecided {
			bits |= 1 << uint(vm.Slot)
		}
	}
	binary.LittleEndian.PutUint64(header[undecidedAt:], bits)
	header[undecidedValidAt] = 1
}

// decodeUndecided counts all VMs as undecided if the first release may have written the slot.
// A slot of a later version shows that both hosts have been filtering already.
func decodeUndecided(header []byte, vms []Definition) {
	bits := binary.LittleEndian.Uint64(header[undecidedAt:])
	all := header[undecidedValidAt] == 0 && binary.LittleEndian.Uint32(header[8:]) == layoutVersion
	for i, vm := range vms {
		vms[i].RouterUndecided = !vm.Router && (all || bits>>uint(vm.Slot)&1 != 0)
	}
}
