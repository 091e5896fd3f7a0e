// Package urgent marks the API requests that an application's users wait for. While one is open, an HTTPS client probes its server, and
// leaves a frozen one within seconds. Other requests cause no probes, since probes from every agent would add to an overload.
package urgent
