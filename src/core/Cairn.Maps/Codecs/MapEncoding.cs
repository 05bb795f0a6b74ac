using System.Collections.Immutable;
using System.IO.Hashing;
using Cairn.Common;
using Cairn.Maps.Auth;
using Cairn.Maps.Losses;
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

    /// <summary>A digest of 0 means "no digest", so a hash of 0 is replaced by this value.</summary>
    private const ulong MinDigest = 1;

    private readonly List<byte[]> _segments = [];

    // Every map has the same number of cached segments, in the same order, so they are matched by index.
    private readonly List<CachedSegment> _cachedSegments = [];

    // This is set only while the constructor runs. Otherwise each encoding would keep all earlier ones alive.
    private readonly MapEncoding? _previous;

    // The CRC covers the segments before this index.
    private readonly int _crcSegmentCount;

    /// <summary>
    /// Encodes a map as a list of segments, each of which holds the protobuf bytes of a few of its fields.
    /// </summary>
    /// <param name="previous">The encoding of any other map. Unchanged segments are reused from it.</param>
    public MapEncoding(OsdMap map, MapEncoding? previous)
    {
        Map = map;

        // The Add methods read this field to find the segments that they can reuse.
        _previous = previous;

        // The segments are in field number order, so the bytes are the same as for a single message.
        AddHeader(map);
        AddOsds(map.Osds);
        AddPlacement(map);
        AddSettings(map);

        // Stored map updates contain a CRC of the segments up to here, so its scope is fixed. The map's digest covers
        // the rest too.
        _crcSegmentCount = _segments.Count;
        AddHistoryAndMonitors(map);
        AddNamespaces(map);
        AddSnapshots(map);
        AddPoolIdentities(map);
        AddVolumeFences(map);
        AddLosses(map);
        AddRevocations(map);

        // The Add methods have finished reading the previous encoding, which must not be kept alive.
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
        for (int i = 0; i < _crcSegmentCount; i++)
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

        return Math.Max(hash.GetCurrentHashAsUInt64(), MinDigest);
    }

    /// <summary>Computes the digest of a map that was already encoded by its sender.</summary>
    public static ulong ComputeDigest(ReadOnlySpan<byte> encoded) => Math.Max(XxHash3.HashToUInt64(encoded), MinDigest);

    /// <summary>Whether two maps have the same encoded bytes.</summary>
    public bool IsSameAs(MapEncoding other)
    {
        // Maps with the same number of OSD slots are split into the same segments. Other maps differ in at least one
        // segment.
        if (_segments.Count != other._segments.Count)
        {
            return false;
        }

        for (int i = 0; i < _segments.Count; i++)
        {
            byte[] ours = _segments[i];
            byte[] theirs = other._segments[i];
            if (!ReferenceEquals(ours, theirs) && !ours.AsSpan().SequenceEqual(theirs))
            {
                return false;
            }
        }

        return true;
    }

    private static byte[] Encode(Action<Wire.OsdMapFull> fill)
    {
        var wire = new Wire.OsdMapFull();
        fill(wire);
        return wire.ToByteArray();
    }

    /// <summary>
    /// Encodes pg_temp, the temporary OSD lists of PGs that are being backfilled. There can be tens of thousands of
    /// entries, so one message object is reused for all of them.
    /// </summary>
    private static byte[] EncodePgTemp(ImmutableSortedDictionary<PgId, ImmutableArray<OsdId>> temps)
    {
        var bytes = new MemoryStream();
        using (var output = new CodedOutputStream(bytes))
        {
            var entry = new Wire.PgOsds();
            foreach ((PgId pg, ImmutableArray<OsdId> osds) in temps)
            {
                OverwriteEntry(entry, pg, osds);

                // The entry is written as one element of the repeated field in the full map.
                output.WriteTag(Wire.OsdMapFull.PgTempFieldNumber, WireFormat.WireType.LengthDelimited);
                output.WriteMessage(entry);
            }
        }

        return bytes.ToArray();
    }

    private static void OverwriteEntry(Wire.PgOsds entry, PgId pg, ImmutableArray<OsdId> osds)
    {
        entry.Pool = pg.Pool;
        entry.Seed = pg.Seed;
        entry.Osds.Clear();
        foreach (OsdId osd in osds)
        {
            entry.Osds.Add(osd.Value);
        }
    }

    private static byte[] Join(IEnumerable<byte[]> segments)
    {
        byte[][] parts = [.. segments];
        byte[] all = new byte[parts.Sum(static p => p.Length)];
        int offset = 0;
        foreach (byte[] part in parts)
        {
            part.CopyTo(all, offset);
            offset += part.Length;
        }

        return all;
    }

    private void AddHeader(OsdMap map)
    {
        AddSegment(wire =>
        {
            wire.Fsid = ByteString.CopyFrom(map.Fsid.ToByteArray(bigEndian: true));
            wire.Epoch = map.Epoch.Value;
            wire.ModifiedUnixMs = map.ModifiedUnixMs;
            wire.Flags = (uint)map.Flags;
        });
    }

    private void AddOsds(ImmutableArray<OsdState?> osds)
    {
        for (int first = 0; first < osds.Length; first += OsdsPerSegment)
        {
            if (_previous is not null && IsOsdSegmentUnchanged(_previous.Map.Osds, osds, first))
            {
                _segments.Add(_previous._segments[_segments.Count]);
            }
            else
            {
                _segments.Add(EncodeOsdSegment(osds, first));
            }
        }
    }

    /// <summary>Whether the segment that starts at an OSD ID has the same state instances in both arrays.</summary>
    private static bool IsOsdSegmentUnchanged(ImmutableArray<OsdState?> old, ImmutableArray<OsdState?> osds, int first)
    {
        int end = Math.Min(first + OsdsPerSegment, osds.Length);
        int oldEnd = Math.Min(first + OsdsPerSegment, old.Length);
        if (end != oldEnd)
        {
            return false;
        }

        for (int id = first; id < end; id++)
        {
            if (!ReferenceEquals(osds[id], old[id]))
            {
                return false;
            }
        }

        return true;
    }

    private static byte[] EncodeOsdSegment(ImmutableArray<OsdState?> osds, int first)
    {
        var wire = new Wire.OsdMapFull();
        int end = Math.Min(first + OsdsPerSegment, osds.Length);
        for (int id = first; id < end; id++)
        {
            OsdState? osd = osds[id];
            if (osd is not null)
            {
                wire.Osds.Add(OsdStateCodec.Encode(id, osd, from: null));
            }
        }

        return wire.ToByteArray();
    }

    /// <summary>Adds the pools, the CRUSH map and the overrides for individual PGs.</summary>
    private void AddPlacement(OsdMap map)
    {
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
    }

    /// <summary>Adds the blocklist, the erasure code profiles, the limits and the client capabilities.</summary>
    private void AddSettings(OsdMap map)
    {
        AddCachedSegment(map.Blocklist, wire => wire.Blocklist.AddRange(map.Blocklist.Select(MapEntryCodec.ToWire)));
        AddCachedSegment(map.ErasureProfiles, wire =>
            wire.ErasureProfiles.AddRange(map.ErasureProfiles.Select(MapEntryCodec.ToWire))
        );
        AddSegment(wire =>
        {
            wire.FullRatio = map.FullRatio;
            wire.NearfullRatio = map.NearfullRatio;
            wire.BackfillfullRatio = map.BackfillfullRatio;
            wire.MaxOsd = (uint)map.Osds.Length;
        });
        AddCachedSegment(map.Auth, wire => wire.Auth.AddRange(map.Auth.Select(MapEntryCodec.ToWire)));
    }

    private void AddHistoryAndMonitors(OsdMap map)
    {
        AddSegment(wire =>
        {
            wire.Parent = map.Parent;
            wire.Milestone = map.Milestone;
            wire.RemovedPools.AddRange(map.RemovedPools.ToWire());
            wire.Monitors = map.Monitors.ToWire();
        });
    }

    private void AddNamespaces(OsdMap map)
    {
        AddCachedSegment(map.Namespaces, () => Join(map.Namespaces.Values.Select(static n => n.Encoding)));
        AddSegment(wire => wire.NamespacesPrunedIn = map.NamespacesPrunedIn.Value);
    }

    private void AddSnapshots(OsdMap map)
    {
        AddCachedSegment(map.Snapshots, () => Join(map.Snapshots.Select(static s => s.Value.GetEncoding(s.Key))));
        AddSegment(wire =>
        {
            wire.NewestSnapshot = map.NewestSnapshot;
            wire.LastSnapshotEpoch = map.LastSnapshotEpoch.Value;
            wire.SnapshotTrims.AddRange(map.SnapshotTrims.Select(MapEntryCodec.ToWire));
        });
        AddCachedSegment(map.SnapshotSchedules, wire =>
            wire.SnapshotSchedules.AddRange(map.SnapshotSchedules.Values.Select(SnapshotScheduleCodec.ToWire))
        );
    }

    private void AddPoolIdentities(OsdMap map)
    {
        AddCachedSegment(map.PoolIdentities, wire =>
            wire.PoolIdentities.AddRange(PoolCodec.ToWire(map.PoolIdentities))
        );
    }

    private void AddVolumeFences(OsdMap map)
    {
        // A cached segment needs a source, so the empty string stands in for a missing list.
        object source = map.VolumeFences ?? (object)"";
        AddCachedSegment(source, wire => wire.VolumeFences = map.VolumeFences?.ToWire(after: Epoch.None));
    }

    private void AddLosses(OsdMap map)
    {
        LossTable losses = map.Losses;
        AddCachedSegment(losses, wire => wire.Losses = losses.Records.IsEmpty ? null : losses.ToWire());
    }

    private void AddRevocations(OsdMap map)
    {
        RevocationList revocations = map.Revocations;
        AddCachedSegment(revocations, wire => wire.Keys = revocations.IsEmpty ? null : revocations.ToWire());
    }

    /// <summary>Adds a segment that is encoded again for every map.</summary>
    private void AddSegment(Action<Wire.OsdMapFull> fill) => _segments.Add(Encode(fill));

    private void AddCachedSegment(object source, Action<Wire.OsdMapFull> fill) =>
        AddCachedSegment(source, () => Encode(fill));

    /// <summary>
    /// Adds the segment for an immutable part of the map. If the previous map has the same instance of that part, its
    /// bytes are reused.
    /// </summary>
    private void AddCachedSegment(object source, Func<byte[]> encode)
    {
        byte[] bytes = FindPreviousBytes(source) ?? encode();
        _segments.Add(bytes);
        _cachedSegments.Add(new CachedSegment(source, bytes));
    }

    private byte[]? FindPreviousBytes(object source)
    {
        if (_previous is null)
        {
            return null;
        }

        CachedSegment candidate = _previous._cachedSegments[_cachedSegments.Count];
        return ReferenceEquals(candidate.Source, source) ? candidate.Bytes : null;
    }

    /// <summary>A segment, and the part of the map from which it was encoded.</summary>
    private readonly record struct CachedSegment(object Source, byte[] Bytes);
}
