// bolt runs etcd's own database, bbolt, on files that another program shares with it.
package main

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"math/rand"
	"os"

	bolt "go.etcd.io/bbolt"
)

const usage = `usage: bolt COMMAND FILE [FLAGS]

  check     checks the file, and prints the content of its buckets
  change    changes random keys in --commits commits, and then checks the file
  drain     deletes all keys from both ends, and checks the file after each commit
`

var (
	flags     = flag.NewFlagSet("bolt", flag.ExitOnError)
	seed      = flags.Int64("seed", 0, "the seed of the random changes")
	commits   = flags.Int("commits", 20, "the number of commits")
	pageBytes = flags.Int("page-bytes", 0, "the page size of a new file")
	freeList  = flags.Bool("free-list", false, "store the list of free pages, as etcd does not")
	nested    = flags.Bool("nested", false, "put a bucket into each bucket")
)

// Bucket has the number of keys in a bucket, and the CRC-32C of its keys and values with their lengths.
type Bucket struct {
	Keys int    `json:"keys"`
	CRC  uint32 `json:"crc"`
}

func main() {
	if len(os.Args) < 3 {
		fmt.Fprint(os.Stderr, usage)
		os.Exit(2)
	}
	flags.Parse(os.Args[3:])
	answer, err := run(os.Args[1], os.Args[2])
	if err != nil {
		fmt.Fprintln(os.Stderr, "bolt:", err)
		os.Exit(1)
	}
	json.NewEncoder(os.Stdout).Encode(answer)
}

func run(command, path string) (any, error) {
	db, err := bolt.Open(path, 0600,
		&bolt.Options{NoFreelistSync: !*freeList, FreelistType: bolt.FreelistMapType, PageSize: *pageBytes})
	if err != nil {
		return nil, err
	}
	defer db.Close()
	random := rand.New(rand.NewSource(*seed))
	switch command {
	case "check":
		return check(db)
	case "change":
		for range *commits {
			if err := db.Update(func(tx *bolt.Tx) error { return change(tx, random) }); err != nil {
				return nil, err
			}
		}
		return check(db)
	case "drain":
		return drain(db, random)
	}
	return nil, errors.New("unknown command " + command)
}

// check returns the content of the buckets at the top level.
func check(db *bolt.DB) (map[string]Bucket, error) {
	buckets := map[string]Bucket{}
	return buckets, db.View(func(tx *bolt.Tx) error {
		// All errors must be received.
		var first error
		for err := range tx.Check() {
			first = cmp.Or(first, err)
		}
		if first != nil {
			return first
		}
		return tx.ForEach(func(name []byte, bucket *bolt.Bucket) error {
			sum := Bucket{}
			table := crc32.MakeTable(crc32.Castagnoli)
			add := func(bytes []byte) {
				length := binary.LittleEndian.AppendUint32(nil, uint32(len(bytes)))
				sum.CRC = crc32.Update(crc32.Update(sum.CRC, table, length), table, bytes)
			}
			err := bucket.ForEach(func(key, value []byte) error {
				// Only nested buckets have no value.
				if value != nil {
					sum.Keys++
					add(key)
					add(value)
				}
				return nil
			})
			buckets[string(name)] = sum
			return err
		})
	})
}

// change deletes some keys at an end of a bucket, or changes up to 100 random ones.
func change(tx *bolt.Tx, random *rand.Rand) error {
	name := []string{"key", "lease", "meta", "auth"}[random.Intn(4)]
	bucket, err := tx.CreateBucketIfNotExists([]byte(name))
	if err != nil {
		return err
	}
	if *nested {
		// In some commits the inner bucket is small enough for the page of the outer one.
		inner, err := bucket.CreateBucketIfNotExists([]byte("nested"))
		if err != nil {
			return err
		}
		if err := inner.Put([]byte{byte(random.Intn(20))}, make([]byte, random.Intn(3000))); err != nil {
			return err
		}
	}
	if random.Intn(4) == 0 {
		return deleteAtEnd(bucket, random.Intn(200), random.Intn(2) == 0)
	}
	for range random.Intn(100) {
		key := binary.BigEndian.AppendUint16(nil, uint16(random.Intn(3000)))
		if random.Intn(4) == 0 {
			err = bucket.Delete(key)
		} else {
			err = bucket.Put(key, make([]byte, random.Intn([]int{10, 300, 5000}[random.Intn(3)])))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// deleteAtEnd deletes the first keys or the last ones. It must be the first change of a transaction: a cursor may not
// return from a leaf that the transaction has emptied.
func deleteAtEnd(bucket *bolt.Bucket, count int, first bool) error {
	cursor := bucket.Cursor()
	move, next := cursor.Last, cursor.Prev
	if first {
		move, next = cursor.First, cursor.Next
	}
	var keys [][]byte
	for key, value := move(); value != nil && len(keys) < count; key, value = next() {
		keys = append(keys, key)
	}
	for _, key := range keys {
		if err := bucket.Delete(key); err != nil {
			return err
		}
	}
	return nil
}

func drain(db *bolt.DB, random *rand.Rand) (map[string]Bucket, error) {
	for {
		err := db.Update(func(tx *bolt.Tx) error {
			return tx.ForEach(func(_ []byte, bucket *bolt.Bucket) error {
				return deleteAtEnd(bucket, 1+random.Intn(300), random.Intn(2) == 0)
			})
		})
		if err != nil {
			return nil, err
		}
		buckets, err := check(db)
		left := 0
		for _, bucket := range buckets {
			left += bucket.Keys
		}
		if err != nil || left == 0 {
			return buckets, err
		}
	}
}
