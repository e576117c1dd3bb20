// Package codec is etcd's rafthttp codec behind the drivers' interface.
package codec

import (
	"io"
	"unsafe"

	"go.etcd.io/etcd/client/pkg/v3/types"
	stats "go.etcd.io/etcd/server/v3/etcdserver/api/v2stats"
	"go.etcd.io/raft/v3/raftpb"

	"raftwire/perf/peers/drivers"
	"raftwire/perf/peers/pb"
)

// Codec implements drivers.Codec.
type Codec struct{}

func (Codec) Native(m *drivers.Message) drivers.Native {
	return ToRaft(m)
}

func (Codec) NewEncoder(s drivers.Stream, w io.Writer) drivers.Encoder {
	if s == drivers.MsgAppV2 {
		return msgAppV2Encoder{newMsgAppV2Encoder(w, new(stats.FollowerStats))}
	}
	return &messageEncoder{w}
}

func (Codec) NewDecoder(s drivers.Stream, r io.Reader, local, remote uint64) drivers.Decoder {
	if s == drivers.MsgAppV2 {
		return msgAppV2Decoder{newMsgAppV2Decoder(r, types.ID(local), types.ID(remote))}
	}
	return &messageDecoder{r}
}

// UnboundedRecursion is true for gogo/protobuf, which etcd 3.6 uses. google.golang.org/protobuf returns an
// error after 10 000 levels.
func (Codec) UnboundedRecursion() bool { return pb.Version != "3.7" }

type msgAppV2Encoder struct{ enc unsafe.Pointer }

func (e msgAppV2Encoder) Encode(m drivers.Native) error {
	return encodeMsgAppV2(e.enc, m.(*raftpb.Message))
}

type msgAppV2Decoder struct{ dec unsafe.Pointer }

func (d msgAppV2Decoder) Decode() (*drivers.Message, error) { return converted(decodeMsgAppV2(d.dec)) }

func (d msgAppV2Decoder) Skip() error {
	_, err := decodeMsgAppV2(d.dec)
	return err
}

func (e *messageEncoder) Encode(m drivers.Native) error {
	return encodeMessage(e, m.(*raftpb.Message))
}

func (d *messageDecoder) Decode() (*drivers.Message, error) { return converted(decodeMessage(d)) }

func (d *messageDecoder) Skip() error {
	_, err := decodeMessage(d)
	return err
}

func converted(m pb.Message, err error) (*drivers.Message, error) {
	if err != nil {
		return nil, err
	}
	return FromRaft(pb.Pointer(m)), nil
}
