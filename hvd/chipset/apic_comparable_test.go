package chipset

// This compiles only while APIC is comparable, as it was in the first release.
var _ map[APIC]bool
