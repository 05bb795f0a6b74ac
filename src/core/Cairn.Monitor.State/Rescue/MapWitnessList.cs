using Cairn.Maps;
using Cairn.Maps.History;
using Google.Protobuf;

namespace Cairn.Monitor.State.Rescue;

/// <summary>The sources that a monitor recovery has reached, and the newest maps that they have supplied.</summary>
/// <param name="sha256">See <see cref="MapHashes.Compute"/>.</param>
public sealed class MapWitnessList(Func<byte[], byte[]> sha256)
{
    private readonly List<MapWitness> _witnesses = [];

    /// <summary>The sources whose maps were fetched. They are few, because most sources have the same maps.</summary>
    private readonly List<MapWitness> _suppliers = [];

    private readonly List<MapOffer> _offers = [];

    /// <summary>The sources in the order of their names. Those that have the same map share one instance of it.</summary>
    public MapWitness[] All => [.. _witnesses.OrderBy(static witness => witness.Name, StringComparer.Ordinal)];

    public IEnumerable<string> Names => _witnesses.Select(static witness => witness.Name);

    /// <summary>The version of each source's newest map.</summary>
    public IEnumerable<(string Where, MapVersion Map)> Versions => All.Select(static w => (w.Name, w.Map.Version));

    /// <summary>The supplied maps that end with the highest epoch.</summary>
    internal IReadOnlyList<MapOffer> Offers => _offers;

    /// <summary>Adds a source all of whose maps another source has already supplied.</summary>
    /// <param name="hashes">See <see cref="MapWitness.Hashes"/>.</param>
    /// <param name="key">See <see cref="MapWitness.Key"/>.</param>
    /// <returns>The source, or null if it has unknown maps. The caller must then fetch its maps and add them.</returns>
    public MapWitness? TryAdd(
        string name,
        MapVersion version,
        IReadOnlyList<ByteString> hashes,
        (uint Generation, ulong KeyId)? key = null
    )
    {
        MapWitness? supplier = FindSupplier(version, hashes);
        if (supplier is null)
        {
            return null;
        }

        MapWitness witness = new(name, supplier.Map, hashes, key);
        _witnesses.Add(witness);
        return witness;
    }

    /// <summary>Adds a source with the maps that it has supplied.</summary>
    /// <param name="key">See <see cref="MapWitness.Key"/>.</param>
    public MapWitness Add(RecoveredMaps maps, (uint Generation, ulong KeyId)? key = null)
    {
        MapWitness created = CreateWitness(maps);
        MapWitness? duplicate = TryAdd(maps.Source, maps.Newest.Version, created.Hashes, key);
        if (duplicate is not null)
        {
            return duplicate;
        }

        OsdMap? sameNewest = FindSupplier(maps.Newest.Version, [created.Hashes[0]])?.Map;
        MapWitness witness = created with { Map = sameNewest ?? maps.Newest, Key = key };
        _witnesses.Add(witness);
        _suppliers.Add(witness);

        _offers.Add(new MapOffer(witness, maps));
        Epoch highest = _offers.Max(static offer => offer.Maps.Newest.Epoch);
        _offers.RemoveAll(offer => offer.Maps.Newest.Epoch < highest);
        return witness;
    }

    /// <summary>Describes a source without adding it.</summary>
    internal MapWitness CreateWitness(RecoveredMaps maps) =>
        new(maps.Source, maps.Newest, MapHashes.Compute(maps.Maps.Reverse(), sha256));

    /// <summary>Finds a source that has supplied the maps with these hashes, and possibly earlier ones.</summary>
    private MapWitness? FindSupplier(MapVersion version, IReadOnlyList<ByteString> hashes)
    {
        if (hashes.Count == 0)
        {
            return null;
        }

        return _suppliers.Find(supplier =>
            supplier.Map.Version == version && supplier.Hashes.Take(hashes.Count).SequenceEqual(hashes)
        );
    }
}
