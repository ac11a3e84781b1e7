package certs

import "time"

const (
	// lookInterval is between two looks whether a file changed. What is found changed is
	// read once it has stayed the same for one more interval, because a certificate and
	// its key are written one after the other.
	lookInterval = time.Second
	// warnBefore is how long before the end of a certificate the log begins to say so,
	// and warnInterval is between two such lines.
	warnBefore   = 30 * 24 * time.Hour
	warnInterval = 24 * time.Hour
	// maxFileBytes is the largest file that is read. The authorities of a whole operating
	// system take some 200 KB.
	maxFileBytes = 4 << 20
	// maxFolderFiles limits the entries in ca_path, including subdirectories.
	maxFolderFiles = 4096
)
