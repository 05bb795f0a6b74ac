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
/// <remarks>
/// It stores a full map followed by incrementals, until these are as large as another full map. Each map is saved in a
/// single transaction, which for a full map also removes the old data, so a crash leaves the previous or the new map.
/// </remarks>
internal sealed class PersistentMapStore(IObjectStore store) : ICommitSink
{
    /// <summary>A collection that belongs to no PG, since pools are numbered from 1.</summary>
    public static readonly PgId MetaCollection = new(0, 0);

    private const int ChunkBytes = 256 << 10;
    private const int MinIncrementalBytes = 64 << 10;
    private const string DigestKey = "digest";

    // Each range contains exactly the keys with its prefix, because '/' is the character after '.'.
    private static readonly KeyRange FullMapKeys = new("full.", "full/");
    private static readonly KeyRange IncrementalKeys = new("inc.", "inc/");

    private OsdMap? _last;
    private long _fullMapBytes;
    private long _incrementalBytes;

    /// <summary>Reads the newest map.</summary>
    /// <returns>Null if the store contains no map, as when the OSD has never started.</returns>
    /// <exception cref="MapFormatException">The stored data is not a valid map.</exception>
    public static OsdMap? ReadNewest(IObjectCatalog catalog) => ReadMaps(catalog).LastOrDefault();

    /// <summary>Reads the stored full map, and then each map that results from a stored incremental.</summary>
    /// <inheritdoc cref="ReadNewest" path="/exception"/>
    public static IEnumerable<OsdMap> ReadMaps(IObjectCatalog catalog)
    {
        if (!catalog.CollectionExists(MetaCollection))
        {
            yield break;
        }

        // The digest of the full map is stored together with that map, so without a digest there is no map.
        byte[]? digest = catalog.GetMeta(MetaCollection, DigestKey);
        if (digest is null)
        {
            yield break;
        }

        byte[] fullMap = ReadFullMap(catalog);
        IEnumerable<byte[]> incrementals = ReadValues(catalog, IncrementalKeys);
        OsdMap map = OsdMap.Decode(fullMap, BitConverter.ToUInt64(digest));
        yield return map;

        foreach (byte[] incremental in incrementals)
        {
            map = map.Apply(OsdMapIncremental.Decode(incremental));
            yield return map;
        }
    }

    /// <summary>Reads the newest map and the stored maps before it.</summary>
    /// <returns>Null if the store contains no map.</returns>
    public static MapUpdate? ReadAll(IObjectCatalog catalog)
    {
        OsdMap? newest = ReadNewest(catalog);
        if (newest is null)
        {
            return null;
        }

        byte[] fullMap = ReadFullMap(catalog);
        var update = new MapUpdate { Full = ByteString.CopyFrom(fullMap), LastEpoch = newest.Epoch.Value };
        foreach (byte[] incremental in ReadValues(catalog, IncrementalKeys))
        {
            update.Incrementals.Add(ByteString.CopyFrom(incremental));
        }

        update.FullEpoch = update.LastEpoch - (uint)update.Incrementals.Count;
        return update;
    }

    /// <summary>Stores a map that is newer than the previous one.</summary>
    public void Save(OsdMap map)
    {
        var transaction = new StoreTransaction();
        OsdMap? previous = _last;
        bool hasRoomForIncremental = _incrementalBytes < Math.Max(_fullMapBytes, MinIncrementalBytes);
        if (previous is not null && map.Epoch == previous.Epoch.Next && hasRoomForIncremental)
        {
            AddIncremental(transaction, previous, map);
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

    /// <summary>Joins the chunks of the encoded full map.</summary>
    private static byte[] ReadFullMap(IObjectCatalog catalog) =>
        [.. ReadValues(catalog, FullMapKeys).SelectMany(static chunk => chunk)];

    private static IEnumerable<byte[]> ReadValues(IObjectCatalog catalog, KeyRange keys) =>
        catalog.ListMeta(MetaCollection, keys.From, keys.To).Select(static entry => entry.Value);

    private void AddIncremental(StoreTransaction transaction, OsdMap previous, OsdMap map)
    {
        ReadOnlyMemory<byte> incremental = OsdMapIncremental.FromDiff(previous, map).Encode();
        string key = FormatKey(IncrementalKeys.From, map.Epoch.Value);
        transaction.Add(new SetMeta(key, incremental));
        _incrementalBytes += incremental.Length;
    }

    /// <summary>Replaces all stored maps with one full map, which is stored in chunks.</summary>
    private void AddFullMap(StoreTransaction transaction, OsdMap map)
    {
        byte[] fullMap = map.Encode();
        transaction
            .Add(new CreateCollection())
            .Add(new RemoveMetaRange(FullMapKeys.From, FullMapKeys.To))
            .Add(new RemoveMetaRange(IncrementalKeys.From, IncrementalKeys.To))
            .Add(new SetMeta(DigestKey, BitConverter.GetBytes(map.Digest)));

        for (int offset = 0; offset < fullMap.Length; offset += ChunkBytes)
        {
            string key = FormatKey(FullMapKeys.From, (uint)(offset / ChunkBytes));
            int length = Math.Min(ChunkBytes, fullMap.Length - offset);
            transaction.Add(new SetMeta(key, fullMap.AsMemory(offset, length)));
        }

        _fullMapBytes = fullMap.Length;
        _incrementalBytes = 0;
    }

    private static string FormatKey(string prefix, uint number) =>
        string.Create(CultureInfo.InvariantCulture, $"{prefix}{number:x8}");

    /// <summary>
    /// The metadata keys from <paramref name="From"/> (inclusive) to <paramref name="To"/> (exclusive).
    /// </summary>
    private readonly record struct KeyRange(string From, string To);
}
