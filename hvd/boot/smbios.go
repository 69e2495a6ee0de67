package boot

// smbios returns the tables that tell a guest which computer it runs on, and their entry point (DMTF DSP0134, version 3.0). Firmware adds
// what is about itself, and fills in the address.
func smbios(uuid [16]byte) (anchor, tables []byte) {
	add := func(kind byte, fields []byte, texts ...string) {
		tables = append(tables, kind, byte(4+len(fields)), 0, kind) // the last two are its handle
		tables = append(tables, fields...)
		for _, t := range texts {
			tables = append(append(tables, t...), 0)
		}
		if len(texts) == 0 {
			tables = append(tables, 0)
		}
		tables = append(tables, 0)
	}
	const system, chassis, end = 1, 3, 127
	u := uuid // its first three fields are little endian here
	fields := append([]byte{1, 2, 0, 0, u[3], u[2], u[1], u[0], u[5], u[4], u[7], u[6]}, u[8:]...)
	add(system, append(fields, 6, 0, 0), "Duet", "Virtual Machine")                    // woken by the power switch
	add(chassis, []byte{1, 1, 0, 0, 0, 3, 3, 3, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0}, "Duet") // of another kind, and safe
	add(end, nil)
	anchor = append([]byte("_SM3_"), 0, 24, 3, 0, 0, 1, 0)
	anchor = le.AppendUint64(le.AppendUint32(anchor, uint32(len(tables))), 0)
	anchor[5] = checksum(anchor)
	return anchor, tables
}
