package server

import "net/http"

// Power switches hosts off.
type Power any

func servePower(*http.ServeMux, Config) {}
