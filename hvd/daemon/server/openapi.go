package server

import "net/http"

func serveOpenAPI(*http.ServeMux) {}
