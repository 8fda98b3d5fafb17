package suite

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"strings"
)

// Security says how a client connects and logs in, taken from the environment. Without a mechanism nobody logs in.
var Security = struct {
	Mechanism string
	User      string
	Password  string
	Token     string
	// TLS is nil for plain text.
	TLS *tls.Config
}{
	Mechanism: environment("SECURITY_MECHANISM", ""),
	User:      environment("SECURITY_USER", ""),
	Password:  environment("SECURITY_PASSWORD", ""),
	Token:     environment("SECURITY_TOKEN", ""),
	TLS:       tlsConfig(),
}

func tlsConfig() *tls.Config {
	if !strings.HasSuffix(environment("SECURITY_PROTOCOL", ""), "SSL") {
		return nil
	}
	authority, err := os.ReadFile(environment("SECURITY_CA", ""))
	if err != nil {
		panic(err)
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(authority)
	if certificate := environment("SECURITY_CERTIFICATE", ""); certificate != "" {
		own, err := tls.LoadX509KeyPair(certificate, environment("SECURITY_KEY", ""))
		if err != nil {
			panic(err)
		}
		config.Certificates = []tls.Certificate{own}
	}
	return config
}
