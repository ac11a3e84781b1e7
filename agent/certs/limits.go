package certs

import "time"

const (
	// pollInterval is how often the certificate files are polled. Changed files are loaded only
	// after they have stayed the same for one more interval, because a certificate and its key are
	// not written at the same moment.
	pollInterval = time.Second
	// warnBefore is how long before a certificate expires the agent starts to log warnings.
	// warnInterval is the time between those warnings.
	warnBefore   = 30 * 24 * time.Hour
	warnInterval = 24 * time.Hour
	// maxFileBytes is the maximum size of a PEM file. For comparison, the CA bundle of an operating
	// system has about 200 KB.
	maxFileBytes = 4 << 20
	// maxFolderFiles limits the entries in ca_path, including subdirectories.
	maxFolderFiles = 4096
)
