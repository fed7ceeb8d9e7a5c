package main

// These operations go through Call, because the cases check more of their results than the typed methods return.

import (
	"context"
	"encoding/json"
	"log"
	"maps"
	"slices"

	annal "annal.example/annal.git/client/go"
)

func (r *request) some(names ...string) object {
	params := object{}
	for _, name := range names {
		if value, ok := r.fields[name]; ok {
			params[name] = value
		}
	}
	return params
}

func (r *request) without(names ...string) object {
	params := maps.Clone(r.fields)
	maps.DeleteFunc(params, func(name string, _ any) bool { return name == "do" || slices.Contains(names, name) })
	return params
}

func (d *driver) throughCall(ctx context.Context, r *request) (shown any, err error) {
	// After an error, call does nothing, and every result is empty.
	call := func(method string, params object) (result object) {
		if err == nil {
			err = d.client.Call(ctx, method, params, &result)
		}
		return result
	}
	switch r.Do {
	case "call":
		params, _ := r.fields["params"].(object)
		shown = fromWire(call(r.Method, params))
		if failure, ok := err.(*annal.Error); ok && failure.Conflicts != nil {
			failure.Fields["events"], failure.Conflicts = eventRows(failure.Conflicts), nil
		}
	case "group_put", "group_get", "group_ack", "group_unpark", "group_delete":
		shown = call(r.Do, r.without())
	case "group_list":
		names := []any{}
		for _, group := range list(call(r.Do, r.without())["groups"]) {
			names = append(names, group.(object)["group"])
		}
		shown = names
	case "group_fetch":
		params := r.without()
		params["lease"] = annal.NewID().String()
		result := call(r.Do, params)
		events := showRows(result)
		for i, e := range events {
			e["attempt"], e["key"] = list(result["attempts"])[i], list(result["keys"])[i]
		}
		shown = object{"lease": params["lease"], "events": events}
	case "load":
		result := call(annal.MethodLoad, r.without())
		snapshot, _ := result["snapshot"].(object)
		shown = object{"version": result["version"], "events": showRows(result), "snapshot": snapshot["version"]}
	case "event":
		if result := call(annal.MethodReadEvent, r.without()); err == nil {
			shown = showRows(object{"events": []any{result["event"]}})[0]
		}
	case "info":
		if result := call(annal.MethodStreamInfo, r.without()); err == nil {
			result["events"], result["undelete"] = result["count"], result["undelete_until"] != nil
			shown = result
		}
	case "names":
		of := r.fields["of"].(string)
		method := map[string]string{"streams": annal.MethodStreamList, "categories": annal.MethodCategoryList, "types": annal.MethodTypeList}
		shown = call(method[of], r.without("of"))[of]
	case "snapshot":
		params := r.without()
		params["data"], _ = json.Marshal(params["data"])
		call(annal.MethodSnapshotPut, params)
	case "end":
		params := r.some("stream", "before")
		if r.Expect != nil {
			params["expected_version"] = r.fields["expect"]
		}
		result := call("stream_"+r.fields["how"].(string), params)
		if shown = result; result["first_version"] != nil {
			result["version"] = result["first_version"]
		}
	case "retain":
		call(annal.MethodRetentionPut, r.without())
		shown = call(annal.MethodRetentionGet, r.some("stream", "category"))
	case "erase":
		params := r.without("mask")
		if replacement, ok := params["replacement"]; ok {
			params["replacement"], _ = json.Marshal(replacement)
		}
		if mask, ok := r.fields["mask"]; ok {
			params["fields"] = []string{"mask"}
			params["replacement"], _ = json.Marshal(mask)
		}
		result := call(annal.MethodErase, params)
		remains, _ := result["remains"].(object)
		erasure := object{"events": result["events"], "streams": remains["streams"], "missing": list(result["missing"]), "hidden": nil}
		if result["erasure"] != nil {
			for _, status := range list(call(annal.MethodErasureStatus, object{"erasure": result["erasure"]})["erasures"]) {
				erasure["hidden"] = !slices.ContainsFunc(list(status.(object)["nodes"]), func(n any) bool { return n.(object)["hidden"] != true })
			}
		}
		shown = erasure
	default:
		log.Fatalf("unknown operation %q", r.Do)
	}
	return shown, err
}

func list(value any) []any {
	items, _ := value.([]any)
	return append([]any{}, items...)
}

// showRows shows the events of a result, which are arrays.
func showRows(result object) []object {
	shown := []object{}
	for _, item := range list(result["events"]) {
		row := item.([]any)
		shown = append(shown, object{"position": row[0], "version": row[1], "stream": row[4], "type": row[5],
			"data": showData(row[6].([]byte)), "tags": row[8], "erased": slices.Contains(list(result["erased"]), row[0])})
	}
	return shown
}

func eventRows(events []annal.Event) (rows []any) {
	for _, e := range events {
		rows = append(rows, []any{e.Position, e.Version, e.Created.UnixNano(), e.ID[:], e.Stream, e.Type, e.Data, e.Metadata, e.Tags})
	}
	return rows
}
