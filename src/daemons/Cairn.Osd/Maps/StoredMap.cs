using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Codecs;
using Cairn.Messaging.Wire;
using Cairn.Objects.Transactions;
using Cairn.Store;
using Google.Protobuf;

namespace Cairn.Osd.Maps;

/// <summary>
/// The newest map, on the OSD's own disk. By this copy an OSD recognises monitors that have lost their past, and lost monitors can be made
/// anew from it. The map is on the disk before anything that PGs do because of it, since the store's transactions become durable in order.
/// </summary>
/// <remarks>Stored are a full map and the incrementals after it, until these take as much space as another full map.</remarks>
internal sealed class StoredMap(IObjectStore store) : ICommitSink
{
    /// <summary>A collection that belongs to no PG, since pools are numbered from 1.</summary>
    public static readonly PgId Place = new(0, 0);

    private const int PieceBytes = 256 << 10;
    private const int IncrementalBytesMin = 64 << 10;
    private const string DigestKey = "digest";
    private static readonly (string From, string To) Whole = ("full.", "full/");
    private static readonly (string From, string To) Incrementals = ("inc.", "inc/");

    private OsdMap? _last;
    private long _wholeBytes;
    private long _incrementalBytes;

    /// <returns>Null: the store has none, as one that an older program wrote.</returns>
    /// <exception cref="MapFormatException">What is stored is no map.</exception>
    public static OsdMap? Read(IObjectCatalog catalog)
    {
        if (!catalog.CollectionExists(Place) || catalog.GetMeta(Place, DigestKey) is not { } digest)
        {
            return null;
        }

        byte[] whole = [.. catalog.ListMeta(Place, Whole.From, Whole.To).SelectMany(static p => p.Value)];
        return catalog.ListMeta(Place, Incrementals.From, Incrementals.To)
            .Aggregate(OsdMap.Decode(whole, BitConverter.ToUInt64(digest)),
                static (map, next) => map.Apply(OsdMapIncremental.Decode(next.Value)));
    }

    /// <summary>Reads the newest map and those before it, as far as they are stored.</summary>
    public static MapUpdate? ReadAll(IObjectCatalog catalog)
    {
        if (Read(catalog) is not { } newest)
        {
            return null;
        }

        var update = new MapUpdate
        {
            Full = ByteString.CopyFrom([.. catalog.ListMeta(Place, Whole.From, Whole.To).SelectMany(static p => p.Value)]),
            LastEpoch = newest.Epoch.Value,
        };
        update.Incrementals.AddRange(
            catalog.ListMeta(Place, Incrementals.From, Incrementals.To).Select(static p => ByteString.CopyFrom(p.Value)));
        update.FullEpoch = update.LastEpoch - (uint)update.Incrementals.Count;
        return update;
    }

    /// <summary>Stores a map that is newer than the last.</summary>
    public void Keep(OsdMap map)
    {
        var transaction = new StoreTransaction();
        if (_last is { } last && map.Epoch == last.Epoch.Next && _incrementalBytes < Math.Max(_wholeBytes, IncrementalBytesMin))
        {
            ReadOnlyMemory<byte> incremental = OsdMapIncremental.Between(last, map).Encode();
            transaction.Add(new SetMeta(Key(Incrementals.From, map.Epoch.Value), incremental));
            _incrementalBytes += incremental.Length;
        }
        else
        {
            AddWhole(transaction, map);
        }

        store.Submit(Place, transaction, this, map.Epoch.Value);
        _last = map;
    }

    public void Committed(PgId pg, ulong token)
    {
        // Nobody has to wait until it is durable. Whatever follows from this map is behind it in the log.
    }

    private void AddWhole(StoreTransaction transaction, OsdMap map)
    {
        byte[] whole = map.Encode();
        transaction.Add(new CreateCollection())
            .Add(new RemoveMetaRange(Whole.From, Whole.To))
            .Add(new RemoveMetaRange(Incrementals.From, Incrementals.To))
            .Add(new SetMeta(DigestKey, BitConverter.GetBytes(map.Digest)));
        for (int at = 0; at < whole.Length; at += PieceBytes)
        {
            transaction.Add(new SetMeta(
                Key(Whole.From, (uint)(at / PieceBytes)), whole.AsMemory(at, Math.Min(PieceBytes, whole.Length - at))));
        }

        _wholeBytes = whole.Length;
        _incrementalBytes = 0;
    }

    private static string Key(string prefix, uint number) => string.Create(CultureInfo.InvariantCulture, $"{prefix}{number:x8}");
}
