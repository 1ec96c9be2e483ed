package contract

import (
	"crypto/tls"
	"crypto/x509"
	"log"
	"os"
)

// TLS is the configuration that the environment asks for (see ../../python/contract.py), or nil for plaintext.
func TLS() *tls.Config {
	path := os.Getenv("MATRIX_CA")
	if path == "" {
		return nil
	}
	authority, err := os.ReadFile(path)
	if err != nil {
		log.Fatal(err)
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(authority)
	if path := os.Getenv("MATRIX_KEYSTORE"); path != "" {
		own, err := tls.LoadX509KeyPair(path, path)
		if err != nil {
			log.Fatal(err)
		}
		config.Certificates = []tls.Certificate{own}
	}
	return config
}

// Scram is the login for SCRAM-SHA-512. The user is empty if there is none.
func Scram() (user, password string) {
	return os.Getenv("MATRIX_USER"), os.Getenv("MATRIX_PASSWORD")
}
