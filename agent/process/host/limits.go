package host

// maxProcFile is the maximum number of bytes read from a system file such as /proc/cpuinfo.
const maxProcFile = 4 << 20
