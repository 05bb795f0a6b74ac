using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Codecs;
using Cairn.Messaging.Wire;
using Cairn.Objects.Transactions;
using Cairn.Store;
using Google.Protobuf;

namespace Cairn.Osd.Maps;

/// <summary>
/// Persists the newest map on the OSD's own disk. The OSD uses it to detect monitors whose map history was lost or
/// rolled back, and lost monitors can be rebuilt from it. Transactions become durable in order, so the map is on disk
/// before any PG change that depends on it.
/// </summary>
/// <remarks>It stores a full map followed by incrementals, until these are as large as another full map.</remarks>
internal sealed class PersistentMapStore(IObjectStore store) : ICommitSink
{
    /// <summary>A collection that belongs to no PG, since pools are numbered from 1.</summary>
    public static readonly PgId MetaCollection = new(0, 0);

    private const int ChunkBytes = 256 << 10;
    private const int MinIncrementalBytes = 64 << 10;
    private const string DigestKey = "digest";
    private static readonly (string From, string To) FullMapKeys = ("full.", "full/");
    private static readonly (string From, string To) IncrementalKeys = ("inc.", "inc/");

    private OsdMap? _last;
    private long _fullMapBytes;
    private long _incrementalBytes;

    /// <returns>Null if the store contains no map, as when the OSD has never started.</returns>
    /// <exception cref="MapFormatException">The stored data is not a valid map.</exception>
    public static OsdMap? ReadNewest(IObjectCatalog catalog)
    {
        if (!catalog.CollectionExists(MetaCollection) || catalog.GetMeta(MetaCollection, DigestKey) is not { } digest)
        {
            return null;
        }

        byte[] fullMap =
        [
            .. catalog.ListMeta(MetaCollection, FullMapKeys.From, FullMapKeys.To).SelectMany(static p => p.Value),
        ];
        return catalog
            .ListMeta(MetaCollection, IncrementalKeys.From, IncrementalKeys.To)
            .Aggregate(OsdMap.Decode(fullMap, BitConverter.ToUInt64(digest)), static (map, next) =>
                map.Apply(OsdMapIncremental.Decode(next.Value))
            );
    }

    /// <summary>Reads the newest map and the stored maps before it.</summary>
    public static MapUpdate? ReadAll(IObjectCatalog catalog)
    {
        if (ReadNewest(catalog) is not { } newest)
        {
            return null;
        }

        var update = new MapUpdate
        {
            Full = ByteString.CopyFrom([
                .. catalog.ListMeta(MetaCollection, FullMapKeys.From, FullMapKeys.To).SelectMany(static p => p.Value),
            ]),
            LastEpoch = newest.Epoch.Value,
        };
        update.Incrementals.AddRange(
            catalog
                .ListMeta(MetaCollection, IncrementalKeys.From, IncrementalKeys.To)
                .Select(static p => ByteString.CopyFrom(p.Value))
        );
        update.FullEpoch = update.LastEpoch - (uint)update.Incrementals.Count;
        return update;
    }

    /// <summary>Stores a map that is newer than the previous one.</summary>
    public void Save(OsdMap map)
    {
        var transaction = new StoreTransaction();
        if (
            _last is { } last
            && map.Epoch == last.Epoch.Next
            && _incrementalBytes < Math.Max(_fullMapBytes, MinIncrementalBytes)
        )
        {
            ReadOnlyMemory<byte> incremental = OsdMapIncremental.FromDiff(last, map).Encode();
            transaction.Add(new SetMeta(FormatKey(IncrementalKeys.From, map.Epoch.Value), incremental));
            _incrementalBytes += incremental.Length;
        }
        else
        {
            AddFullMap(transaction, map);
        }

        store.Submit(MetaCollection, transaction, this, map.Epoch.Value);
        _last = map;
    }

    public void OnCommitted(PgId pg, ulong token)
    {
        // There is no need to wait for the commit: everything that depends on this map follows it in the WAL.
    }

    private void AddFullMap(StoreTransaction transaction, OsdMap map)
    {
        byte[] fullMap = map.Encode();
        transaction
            .Add(new CreateCollection())
            .Add(new RemoveMetaRange(FullMapKeys.From, FullMapKeys.To))
            .Add(new RemoveMetaRange(IncrementalKeys.From, IncrementalKeys.To))
            .Add(new SetMeta(DigestKey, BitConverter.GetBytes(map.Digest)));
        for (int at = 0; at < fullMap.Length; at += ChunkBytes)
        {
            transaction.Add(
                new SetMeta(
                    FormatKey(FullMapKeys.From, (uint)(at / ChunkBytes)),
                    fullMap.AsMemory(at, Math.Min(ChunkBytes, fullMap.Length - at))
                )
            );
        }

        _fullMapBytes = fullMap.Length;
        _incrementalBytes = 0;
    }

    private static string FormatKey(string prefix, uint number) =>
        string.Create(CultureInfo.InvariantCulture, $"{prefix}{number:x8}");
}
