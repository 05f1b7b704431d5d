package main

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"
)

// request sends a request, checks the response's status, and returns its text.
type request func(method, path, body string, status int) string

// withService serves on a free port until use returns.
func withService(t *testing.T, data string, use func(request)) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithTimeout(context.Background(), time.Minute)
	stopped := make(chan error)
	go func() { stopped <- serve(ctx, listener, data) }()
	defer func() {
		stop()
		if err := <-stopped; err != nil {
			t.Error(err)
		}
	}()
	use(func(method, path, body string, status int) string {
		t.Helper()
		url := "http://" + listener.Addr().String() + path
		r, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		response, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		if err != nil || response.StatusCode != status {
			t.Fatal(response.Status, string(text), err)
		}
		return strings.TrimSpace(string(text))
	})
}

func TestAnAcceptedOrderIsShippedAfterARestart(t *testing.T) {
	data := t.TempDir()
	withService(t, data, func(send request) {
		send("PUT", "/orders/17", `{"item": "kettle"}`, 202)
		send("PUT", "/orders/17", `{"item": "kettle"}`, 202)
		send("PUT", "/orders/17", `{"item": "spoon"}`, 409)
		if text := send("GET", "/orders/17", "", 200); text != "running" {
			t.Error(text)
		}
	})
	withService(t, data, func(send request) {
		send("POST", "/orders/17/payment", "3000", 202)
		text := "running"
		for text == "running" {
			text = send("GET", "/orders/17", "", 200)
		}
		if text != "parcel of kettle, shipped for 3000 cents" {
			t.Error(text)
		}
		send("POST", "/orders/17/payment", "3000", 202)
	})
}

func TestBadRequestsStartNoOrder(t *testing.T) {
	withService(t, t.TempDir(), func(send request) {
		for _, body := range []string{"", "{", "{}", "null", "-1"} {
			send("PUT", "/orders/17", body, 400)
			send("POST", "/orders/17/payment", body, 400)
		}
		send("PUT", "/orders/", `{"item": "kettle"}`, 404)
		send("PUT", "/orders/"+strings.Repeat("7", 2_000), `{"item": "kettle"}`, 400)
		send("POST", "/orders/17/payment", "3000", 404)
		send("GET", "/orders/17", "", 404)
	})
}
