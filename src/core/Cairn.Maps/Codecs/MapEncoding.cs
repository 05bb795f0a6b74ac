using System.Collections.Immutable;
using System.IO.Hashing;
using Cairn.Common;
using Cairn.Maps.Snapshots;
using Google.Protobuf;

namespace Cairn.Maps.Codecs;

/// <summary>
/// The canonical encoding of one map, in pieces: what it has in common with the map that it was made of is taken over from there. So an
/// epoch that changes little costs little, however many OSDs there are.
/// </summary>
internal sealed class MapEncoding
{
    private const int OsdsPerPiece = 32;

    private readonly List<byte[]> _pieces = [];
    private readonly List<(object Source, byte[] Bytes)> _parts = [];
    private readonly MapEncoding? _before;
    private readonly int _firstOfHistory;

    /// <param name="before">The encoding of any other map. Pieces that are unchanged are reused from it.</param>
    public MapEncoding(OsdMap map, MapEncoding? before)
    {
        Map = map;
        _before = before;
        // The pieces are in field number order, so the bytes are the same as for one message.
        Add(wire =>
        {
            wire.Fsid = ByteString.CopyFrom(map.Fsid.ToByteArray(bigEndian: true));
            wire.Epoch = map.Epoch.Value;
            wire.ModifiedUnixMs = map.ModifiedUnixMs;
            wire.Flags = (uint)map.Flags;
        });
        AddOsds(map.Osds);
        AddPart(map.Pools, wire => wire.Pools.AddRange(map.Pools.Values.Select(PoolCodec.ToWire)));
        Add(wire => wire.MaxPoolId = map.MaxPoolId);
        AddPart(map.Crush, wire => wire.Crush = CrushCodec.Encode(map.Crush));
        AddPart(map.PgTemp, () => EncodeTemps(map.PgTemp));
        AddPart(map.PrimaryTemp, wire => wire.PrimaryTemp.AddRange(map.PrimaryTemp.Select(p => PoolCodec.ToWire(p.Key, p.Value))));
        AddPart(map.PgUpmap, wire => wire.PgUpmap.AddRange(map.PgUpmap.Select(p => PoolCodec.ToWire(p.Key, p.Value))));
        AddPart(map.PgUpmapItems, wire => wire.PgUpmapItems.AddRange(map.PgUpmapItems.Select(p => PoolCodec.ToWire(p.Key, p.Value))));
        AddPart(map.Blocklist, wire => wire.Blocklist.AddRange(
            map.Blocklist.Select(b => new Wire.BlocklistEntry { Entity = b.Key, UntilUnixMs = b.Value })));
        AddPart(map.ErasureProfiles, wire => wire.ErasureProfiles.AddRange(
            map.ErasureProfiles.Select(p => new Wire.ErasureProfile { Name = p.Key, Options = { PoolCodec.ToWire(p.Value) } })));
        Add(wire =>
        {
            wire.FullRatio = map.FullRatio;
            wire.NearfullRatio = map.NearfullRatio;
            wire.BackfillfullRatio = map.BackfillfullRatio;
            wire.MaxOsd = (uint)map.Osds.Length;
        });
        AddPart(map.Auth, wire => wire.Auth.AddRange(
            map.Auth.Select(a => new Wire.AuthEntry { Entity = a.Key, Mon = a.Value.Mon, Osd = a.Value.Osd })));
        _firstOfHistory = _pieces.Count;
        Add(wire =>
        {
            wire.Parent = map.Parent;
            wire.Milestone = map.Milestone;
            wire.RemovedPools.AddRange(map.RemovedPools.ToWire());
            wire.Monitors = map.Monitors.ToWire();
        });
        AddPart(map.Namespaces, () => Join(map.Namespaces.Values.Select(static n => n.Encoding)));
        Add(wire => wire.NamespacesForgottenIn = map.NamespacesForgottenIn.Value);
        AddPart(map.Snapshots, () => Join(map.Snapshots.Select(static s => s.Value.EncodingFor(s.Key))));
        Add(wire =>
        {
            wire.NewestSnapshot = map.NewestSnapshot;
            wire.SnapshotsMadeIn = map.SnapshotsMadeIn.Value;
            wire.SnapshotTrims.AddRange(
                map.SnapshotTrims.Select(static t => new Wire.SnapshotTrim { Pool = t.Key, Since = t.Value.Value }));
        });
        AddPart(map.SnapshotSchedules, wire => wire.SnapshotSchedules.AddRange(map.SnapshotSchedules.Values.Select(ScheduleCodec.ToWire)));
        AddPart(map.Keys, wire => wire.Keys = map.Keys.IsEmpty ? null : map.Keys.ToWire());
        _before = null;
    }

    public OsdMap Map { get; }

    public byte[] ToArray() => Join(_pieces);

    /// <summary>The CRC leaves out the fields that older releases don't know, because those releases check it too.</summary>
    public uint ComputeCrc()
    {
        uint crc = 0;
        for (int i = 0; i < _firstOfHistory; i++)
        {
            crc = Crc32C.Append(crc, _pieces[i]);
        }

        return crc;
    }

    public ulong ComputeDigest()
    {
        var hash = new XxHash3();
        foreach (byte[] piece in _pieces)
        {
            hash.Append(piece);
        }

        return Math.Max(hash.GetCurrentHashAsUInt64(), 1); // 0 means "no digest".
    }

    /// <summary>The digest of a map that was encoded by whoever sent it.</summary>
    public static ulong DigestOf(ReadOnlySpan<byte> encoded) => Math.Max(XxHash3.HashToUInt64(encoded), 1);

    public bool IsSameAs(MapEncoding other)
    {
        // Maps with the same number of OSD slots are cut into the same pieces. Other maps differ in at least one piece.
        bool same = _pieces.Count == other._pieces.Count;
        for (int i = 0; same && i < _pieces.Count; i++)
        {
            same = ReferenceEquals(_pieces[i], other._pieces[i]) || _pieces[i].AsSpan().SequenceEqual(other._pieces[i]);
        }

        return same;
    }

    private static byte[] Encode(Action<Wire.OsdMapFull> fill)
    {
        var wire = new Wire.OsdMapFull();
        fill(wire);
        return wire.ToByteArray();
    }

    /// <summary>A backfill has tens of thousands of entries, and changes a few in each epoch. So one message serves for all.</summary>
    private static byte[] EncodeTemps(ImmutableSortedDictionary<PgId, ImmutableArray<OsdId>> temps)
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

    private static byte[] Join(IEnumerable<byte[]> pieces)
    {
        byte[][] parts = [.. pieces];
        byte[] all = new byte[parts.Sum(static p => p.Length)];
        int at = 0;
        foreach (byte[] part in parts)
        {
            part.CopyTo(all, at);
            at += part.Length;
        }

        return all;
    }

    private void Add(Action<Wire.OsdMapFull> fill) => _pieces.Add(Encode(fill));

    private void AddPart(object source, Action<Wire.OsdMapFull> fill) => AddPart(source, () => Encode(fill));

    private void AddPart(object source, Func<byte[]> encode)
    {
        byte[] bytes = _before is { } before && ReferenceEquals(before._parts[_parts.Count].Source, source)
            ? before._parts[_parts.Count].Bytes
            : encode();
        _pieces.Add(bytes);
        _parts.Add((source, bytes));
    }

    private void AddOsds(ImmutableArray<OsdState?> osds)
    {
        ImmutableArray<OsdState?> known = _before is { } before ? before.Map.Osds : [];
        for (int first = 0; first < osds.Length; first += OsdsPerPiece)
        {
            int end = Math.Min(first + OsdsPerPiece, osds.Length);
            if (end == Math.Min(first + OsdsPerPiece, known.Length) && AreSame(osds.AsSpan()[first..end], known.AsSpan()[first..end]))
            {
                _pieces.Add(_before!._pieces[_pieces.Count]);
                continue;
            }

            int begin = first;
            Add(wire =>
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
