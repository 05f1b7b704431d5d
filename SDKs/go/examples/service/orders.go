package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"flotilla.example/flotilla"
)

// Order is the workflow's input.
type Order struct {
	Item string `json:"item"`
}

var paid = flotilla.NewSignal[int]("paid")

var shipOrder = flotilla.NewWorkflow("ship_order", 1, func(w *flotilla.Context, order Order) (string, error) {
	parcel, err := flotilla.Step(w, "pack", func(context.Context) (string, error) {
		return "parcel of " + order.Item, nil
	})
	if err != nil {
		return "", err
	}
	cents, err := paid.Receive(w)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%s, shipped for %d cents", parcel, cents), nil
})

// bodyBytesMax limits a request's JSON. A longer value gets status 400.
const bodyBytesMax = 4096

// orders serves PUT {id}, POST {id}/payment and GET {id}. A client can safely repeat each request.
type orders struct{ node *flotilla.Node }

func (o orders) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	status, text, err := o.answer(r)
	switch {
	case errors.Is(err, flotilla.ErrInvalidName):
		http.Error(w, err.Error(), http.StatusBadRequest)
	case errors.Is(err, flotilla.ErrNotFound):
		http.Error(w, err.Error(), http.StatusNotFound)
	case errors.Is(err, flotilla.ErrConflict):
		http.Error(w, err.Error(), http.StatusConflict)
	case err != nil:
		http.Error(w, err.Error(), http.StatusInternalServerError)
	default:
		w.WriteHeader(status)
		fmt.Fprintln(w, text)
	}
}

func (o orders) answer(r *http.Request) (status int, text string, err error) {
	ctx, body := r.Context(), json.NewDecoder(io.LimitReader(r.Body, bodyBytesMax))
	id, action, _ := strings.Cut(r.URL.Path, "/")
	if id == "" {
		return http.StatusNotFound, "no such route", nil
	}
	switch r.Method + " /" + action {
	case "PUT /":
		var order Order
		if body.Decode(&order) != nil || order.Item == "" {
			return http.StatusBadRequest, `an order looks like {"item": "kettle"}`, nil
		}
		_, err := shipOrder.Start(ctx, o.node, id, order)
		return http.StatusAccepted, "accepted", err
	case "POST /payment":
		var cents int
		if body.Decode(&cents) != nil || cents <= 0 {
			return http.StatusBadRequest, "a payment is a positive number of cents", nil
		}
		return http.StatusAccepted, "accepted", paid.Send(ctx, o.node, id, cents, flotilla.Sender("payment", 1))
	case "GET /":
		if run, err := o.node.Describe(ctx, id); err != nil || run.Status != "completed" {
			return http.StatusOK, run.Status, err
		}
		text, err := shipOrder.Attach(o.node, id).Result(ctx)
		return http.StatusOK, text, err
	}
	return http.StatusNotFound, "no such route", nil
}
