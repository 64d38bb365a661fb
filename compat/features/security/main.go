// Writes a record and reads it back over a protected listener, with franz-go. Prints "ok" or "refused".
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

type login struct {
	Bootstrap, Topic, Protocol, CA, Certificate, Key, Mechanism, User, Password string
	TokenURL                                                                    string `json:"token_url"`
}

func token(wanted login) (string, error) {
	form := url.Values{"grant_type": {"client_credentials"}, "client_id": {wanted.User}, "client_secret": {wanted.Password}}
	response, err := http.PostForm(wanted.TokenURL, form)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return "", err
	}
	var found struct {
		Token string `json:"access_token"`
	}
	if err := json.Unmarshal(body, &found); err != nil || found.Token == "" {
		return "", fmt.Errorf("no token: %s", body)
	}
	return found.Token, nil
}

func options(wanted login) ([]kgo.Opt, error) {
	chosen := []kgo.Opt{
		kgo.SeedBrokers(wanted.Bootstrap), kgo.DefaultProduceTopic(wanted.Topic), kgo.ConsumeTopics(wanted.Topic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.RecordDeliveryTimeout(10 * time.Second),
	}
	if wanted.CA != "" {
		text, err := os.ReadFile(wanted.CA)
		if err != nil {
			return nil, err
		}
		pool := x509.NewCertPool()
		pool.AppendCertsFromPEM(text)
		config := &tls.Config{RootCAs: pool}
		if wanted.Certificate != "" {
			certificate, err := tls.LoadX509KeyPair(wanted.Certificate, wanted.Key)
			if err != nil {
				return nil, err
			}
			config.Certificates = []tls.Certificate{certificate}
		}
		chosen = append(chosen, kgo.DialTLSConfig(config))
	}
	switch wanted.Mechanism {
	case "PLAIN":
		chosen = append(chosen, kgo.SASL(plain.Auth{User: wanted.User, Pass: wanted.Password}.AsMechanism()))
	case "SCRAM-SHA-512":
		chosen = append(chosen, kgo.SASL(scram.Auth{User: wanted.User, Pass: wanted.Password}.AsSha512Mechanism()))
	case "OAUTHBEARER":
		chosen = append(chosen, kgo.SASL(oauth.Oauth(func(context.Context) (oauth.Auth, error) {
			found, err := token(wanted)
			return oauth.Auth{Token: found}, err
		})))
	}
	return chosen, nil
}

func run(wanted login) error {
	chosen, err := options(wanted)
	if err != nil {
		return err
	}
	client, err := kgo.NewClient(chosen...)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	if err := client.Ping(ctx); err != nil {
		return err
	}
	if err := client.ProduceSync(ctx, kgo.StringRecord("value")).FirstErr(); err != nil {
		return err
	}
	fetches := client.PollFetches(ctx)
	if err := fetches.Err(); err != nil || fetches.NumRecords() == 0 {
		return fmt.Errorf("no record: %v", err)
	}
	return nil
}

func main() {
	var wanted login
	text, err := os.ReadFile(os.Args[1])
	if err == nil {
		err = json.Unmarshal(text, &wanted)
	}
	if err == nil {
		err = run(wanted)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		fmt.Println("refused")
		return
	}
	fmt.Println("ok")
}
