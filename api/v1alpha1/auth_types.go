package v1alpha1

// AuthSpec enables authentication.
type AuthSpec struct {
	// RootCredentialsSecretRef references a Secret with the root user's password under the key password, as
	// in kubernetes.io/basic-auth. The key username, if present, must be root. The operator creates the user
	// and updates its password when the Secret changes.
	RootCredentialsSecretRef SecretRef `json:"rootCredentialsSecretRef"`
}

// AuthStatus is the observed state of authentication.
type AuthStatus struct {
	// Enabled is true if authentication is enabled.
	Enabled bool `json:"enabled"`
}
