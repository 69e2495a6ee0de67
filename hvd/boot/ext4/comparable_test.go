package ext4

// This compiles only while FS is comparable, as it was in the first release.
var _ map[FS]bool
