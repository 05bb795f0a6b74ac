using System.Collections.Immutable;
using System.IO.Hashing;
using Cairn.Common;
using Cairn.Maps.Snapshots;
using Google.Protobuf;

namespace Cairn.Maps.Codecs;

/// <summary>
/// The canonical encoding of one map, split into segments. Segments that are unchanged from the previous map are
/// reused, so an epoch with few changes is cheap to encode regardless of the number of OSDs.
/// </summary>
internal sealed class MapEncoding
{
    private const int OsdsPerSegment = 32;

    private readonly List<byte[]> _segments = [];
    private readonly List<(object Source, byte[] Bytes)> _parts = [];
    private readonly MapEncoding? _previous;
    private readonly int _firstHistorySegment;

    /// <param name="previous">The encoding of any other map. Unchanged segments are reused from it.</param>
    public MapEncoding(OsdMap map, MapEncoding? previous)
    {
        Map = map;
        _previous = previous;
        // The segments are in field number order, so the bytes are the same as for a single message.
        AddSegment(wire =>
        {
            wire.Fsid = ByteString.CopyFrom(map.Fsid.ToByteArray(bigEndian: true));
            wire.Epoch = map.Epoch.Value;
            wire.ModifiedUnixMs = map.ModifiedUnixMs;
            wire.Flags = (uint)map.Flags;
        });
        AddOsds(map.Osds);
        AddCachedSegment(map.Pools, wire => wire.Pools.AddRange(map.Pools.Values.Select(PoolCodec.ToWire)));
        AddSegment(wire => wire.MaxPoolId = map.MaxPoolId);
        AddCachedSegment(map.Crush, wire => wire.Crush = CrushCodec.Encode(map.Crush));
        AddCachedSegment(map.PgTemp, () => EncodePgTemp(map.PgTemp));
        AddCachedSegment(map.PrimaryTemp, wire =>
            wire.PrimaryTemp.AddRange(map.PrimaryTemp.Select(p => PoolCodec.ToWire(p.Key, p.Value)))
        );
        AddCachedSegment(map.PgUpmap, wire =>
            wire.PgUpmap.AddRange(map.PgUpmap.Select(p => PoolCodec.ToWire(p.Key, p.Value)))
        );
        AddCachedSegment(map.PgUpmapItems, wire =>
            wire.PgUpmapItems.AddRange(map.PgUpmapItems.Select(p => PoolCodec.ToWire(p.Key, p.Value)))
        );
        AddCachedSegment(map.Blocklist, wire =>
            wire.Blocklist.AddRange(
                map.Blocklist.Select(b => new Wire.BlocklistEntry { Entity = b.Key, UntilUnixMs = b.Value })
            )
        );
        AddCachedSegment(map.ErasureProfiles, wire =>
            wire.ErasureProfiles.AddRange(
                map.ErasureProfiles.Select(p => new Wire.ErasureProfile
                {
                    Name = p.Key,
                    Options = { PoolCodec.ToWire(p.Value) },
                })
            )
        );
        AddSegment(wire =>
        {
            wire.FullRatio = map.FullRatio;
            wire.NearfullRatio = map.NearfullRatio;
            wire.BackfillfullRatio = map.BackfillfullRatio;
            wire.MaxOsd = (uint)map.Osds.Length;
        });
        AddCachedSegment(map.Auth, wire => wire.Auth.AddRange(
                map.Auth.Select(a => new Wire.AuthEntry
                {
                    Entity = a.Key,
                    Mon = a.Value.Mon,
                    Osd = a.Value.Osd,
                })
            ));
        _firstHistorySegment = _segments.Count;
        AddSegment(wire =>
        {
            wire.Parent = map.Parent;
            wire.Milestone = map.Milestone;
            wire.RemovedPools.AddRange(map.RemovedPools.ToWire());
            wire.Monitors = map.Monitors.ToWire();
        });
        AddCachedSegment(map.Namespaces, () => Join(map.Namespaces.Values.Select(static n => n.Encoding)));
        AddSegment(wire => wire.NamespacesPrunedIn = map.NamespacesPrunedIn.Value);
        AddCachedSegment(map.Snapshots, () => Join(map.Snapshots.Select(static s => s.Value.GetEncoding(s.Key))));
        AddSegment(wire =>
        {
            wire.NewestSnapshot = map.NewestSnapshot;
            wire.LastSnapshotEpoch = map.LastSnapshotEpoch.Value;
            wire.SnapshotTrims.AddRange(
                map.SnapshotTrims.Select(static t => new Wire.SnapshotTrim { Pool = t.Key, Since = t.Value.Value })
            );
        });
        AddCachedSegment(map.SnapshotSchedules, wire =>
            wire.SnapshotSchedules.AddRange(map.SnapshotSchedules.Values.Select(SnapshotScheduleCodec.ToWire))
        );
        AddCachedSegment(map.PoolIdentities, wire =>
            wire.PoolIdentities.AddRange(PoolCodec.ToWire(map.PoolIdentities))
        );
        AddCachedSegment(map.VolumeFences ?? (object)"", wire =>
            wire.VolumeFences = map.VolumeFences?.ToWire(Epoch.None)
        );
        AddCachedSegment(map.Revocations, wire =>
            wire.Keys = map.Revocations.IsEmpty ? null : map.Revocations.ToWire()
        );
        _previous = null;
    }

    public OsdMap Map { get; }

    public byte[] ToArray() => Join(_segments);

    /// <summary>
    /// Computes the CRC, which stored incrementals contain. Only the digest covers the remaining segments.
    /// </summary>
    public uint ComputeCrc()
    {
        uint crc = 0;
        for (int i = 0; i < _firstHistorySegment; i++)
        {
            crc = Crc32C.Append(crc, _segments[i]);
        }

        return crc;
    }

    public ulong ComputeDigest()
    {
        var hash = new XxHash3();
        foreach (byte[] segment in _segments)
        {
            hash.Append(segment);
        }

        return Math.Max(hash.GetCurrentHashAsUInt64(), 1); // 0 means "no digest".
    }

    /// <summary>Computes the digest of a map that was already encoded by its sender.</summary>
    public static ulong ComputeDigest(ReadOnlySpan<byte> encoded) => Math.Max(XxHash3.HashToUInt64(encoded), 1);

    public bool IsSameAs(MapEncoding other)
    {
        // Maps with the same number of OSD slots are split into the same segments. Other maps differ in at least one
        // segment.
        bool same = _segments.Count == other._segments.Count;
        for (int i = 0; same && i < _segments.Count; i++)
        {
            same =
                ReferenceEquals(_segments[i], other._segments[i])
                || _segments[i].AsSpan().SequenceEqual(other._segments[i]);
        }

        return same;
    }

    private static byte[] Encode(Action<Wire.OsdMapFull> fill)
    {
        var wire = new Wire.OsdMapFull();
        fill(wire);
        return wire.ToByteArray();
    }

    /// <summary>
    /// Encodes pg_temp. A backfill has tens of thousands of entries and changes a few in each epoch, so one message
    /// object is reused for all of them.
    /// </summary>
    private static byte[] EncodePgTemp(ImmutableSortedDictionary<PgId, ImmutableArray<OsdId>> temps)
    {
        var bytes = new MemoryStream();
        using (var output = new CodedOutputStream(bytes))
        {
            var entry = new Wire.PgOsds();
            foreach ((PgId pg, ImmutableArray<OsdId> osds) in temps)
            {
                (entry.Pool, entry.Seed) = (pg.Pool, pg.Seed);
                entry.Osds.Clear();
                foreach (OsdId osd in osds)
                {
                    entry.Osds.Add(osd.Value);
                }

                output.WriteTag(Wire.OsdMapFull.PgTempFieldNumber, WireFormat.WireType.LengthDelimited);
                output.WriteMessage(entry);
            }
        }

        return bytes.ToArray();
    }

    private static byte[] Join(IEnumerable<byte[]> segments)
    {
        byte[][] parts = [.. segments];
        byte[] all = new byte[parts.Sum(static p => p.Length)];
        int at = 0;
        foreach (byte[] part in parts)
        {
            part.CopyTo(all, at);
            at += part.Length;
        }

        return all;
    }

    private void AddSegment(Action<Wire.OsdMapFull> fill) => _segments.Add(Encode(fill));

    private void AddCachedSegment(object source, Action<Wire.OsdMapFull> fill) =>
        AddCachedSegment(source, () => Encode(fill));

    private void AddCachedSegment(object source, Func<byte[]> encode)
    {
        byte[] bytes =
            _previous is { } previous && ReferenceEquals(previous._parts[_parts.Count].Source, source)
                ? previous._parts[_parts.Count].Bytes
                : encode();
        _segments.Add(bytes);
        _parts.Add((source, bytes));
    }

    private void AddOsds(ImmutableArray<OsdState?> osds)
    {
        ImmutableArray<OsdState?> previousOsds = _previous is { } previous ? previous.Map.Osds : [];
        for (int first = 0; first < osds.Length; first += OsdsPerSegment)
        {
            int end = Math.Min(first + OsdsPerSegment, osds.Length);
            if (
                end == Math.Min(first + OsdsPerSegment, previousOsds.Length)
                && AreSame(osds.AsSpan()[first..end], previousOsds.AsSpan()[first..end])
            )
            {
                _segments.Add(_previous!._segments[_segments.Count]);
                continue;
            }

            int begin = first;
            AddSegment(wire =>
            {
                for (int id = begin; id < end; id++)
                {
                    if (osds[id] is { } osd)
                    {
                        wire.Osds.Add(OsdStateCodec.Encode(id, osd, from: null));
                    }
                }
            });
        }
    }

    private static bool AreSame(ReadOnlySpan<OsdState?> a, ReadOnlySpan<OsdState?> b)
    {
        for (int i = 0; i < a.Length; i++)
        {
            if (!ReferenceEquals(a[i], b[i]))
            {
                return false;
            }
        }

        return true;
    }
}
