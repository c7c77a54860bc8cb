package main

// Link in Mozilla's CA bundle as a fallback, so that backups can reach https endpoints on a system
// without CA certificates. The system's own CAs take precedence.
import _ "golang.org/x/crypto/x509roots/fallback"
