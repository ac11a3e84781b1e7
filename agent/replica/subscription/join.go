package subscription

// Join encodes a list of differences as the body of one response. A single difference is returned
// as it is, without a copy, because it can be a whole result that many agents receive. A list of
// any other length begins with a checksum of zero. No single difference begins that way, so the
// receiver can tell the two forms apart.
func Join(differences [][]byte) []byte {
	if len(differences) == 1 {
		return differences[0]
	}
	body := make([]byte, len(Checksum{}))
	for _, d := range differences {
		body = appendBytes(body, d)
	}
	return body
}

// PatchAll applies the differences that [Join] has encoded in body to old, and returns the new
// result. old is a result of q, or nil.
func PatchAll(old *Result, q any, body []byte) (result *Result, err error) {
	in := reader{rest: body}
	if in.sum() != (Checksum{}) || in.err != nil {
		return Patch(old, q, body)
	}
	for result = old; len(in.rest) > 0; {
		if result, err = Patch(result, q, in.bytes()); err != nil {
			return nil, err
		}
	}
	if result == nil {
		return nil, ErrMismatch
	}
	return result, nil
}
