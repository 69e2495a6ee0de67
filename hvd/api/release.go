package api

// Release is the version of Duet that all its programs show. It is here because hvd can't import
// appliance/release, which has the number that orders releases.
const Release = "0.4.0"

// ReleaseDate is the day of that release, from which a host counts its age. It is a constant so that
// builds are reproducible, and the release check fails if it is stale.
const ReleaseDate = "2027-01-05"
