package api

// Release is the version of Duet that all its programs show. It is here because hvd can't import
// appliance/release, which has the number that orders releases.
const Release = "0.4.0"
