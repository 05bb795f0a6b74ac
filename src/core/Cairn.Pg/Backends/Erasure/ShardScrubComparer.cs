using System.Collections.Immutable;
using Cairn.Erasure;
using Cairn.Objects;
using Cairn.Pg.Scrub;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>
/// Compares the scrub results of an object's shards. Their metadata must be equal, as it is on replicas. Their data
/// differs, so the signatures of the data must form a codeword instead.
/// </summary>
internal sealed class ShardScrubComparer(ErasureBackend backend, PgContext pg)
{
    /// <inheritdoc cref="PoolBackend.FindInconsistency"/>
    public InconsistentObject? FindInconsistency(
        ObjectId id,
        SortedDictionary<PeerId, ScrubEntry> copies,
        IEnumerable<PeerId> all
    )
    {
        SortedDictionary<PeerId, ScrubEntry> metadata = [];
        foreach ((PeerId copy, ScrubEntry entry) in copies)
        {
            metadata.Add(copy, entry with { Signature = null });
        }

        InconsistentObject? inMetadata = ScrubMapComparer.CompareCopies(id, pg.Whoami, metadata, all);
        var errors = inMetadata?.ErrorsByOsd ?? ImmutableSortedDictionary<PeerId, ScrubErrors>.Empty;

        List<PeerId> good = [.. copies.Keys.Where(copy => !errors.ContainsKey(copy))];
        foreach (PeerId suspect in FindDataMismatches(good, copies))
        {
            errors = errors.Add(suspect, ScrubErrors.DataMismatch);
            good.Remove(suspect);
        }

        if (errors.IsEmpty)
        {
            return null;
        }

        // The primary must not break a tie. Rebuilt shards get their attributes from it, so its damage is the most
        // likely to spread.
        bool canRepair = backend.Locator.HasEnoughShards(good) && !ScrubMapComparer.IsTied(metadata.Values);
        PeerId? authority = canRepair ? good[0] : (PeerId?)null;
        Eversion version = inMetadata?.Version ?? copies.First().Value.Version;
        return new InconsistentObject(id, authority, version, errors);
    }

    /// <summary>
    /// Lists the shards whose data may be wrong. With two or more parity shards, a single bad shard is the only one
    /// without which the others form a codeword. If no single shard stands out, all of them are suspect.
    /// </summary>
    private List<PeerId> FindDataMismatches(List<PeerId> shards, SortedDictionary<PeerId, ScrubEntry> entries)
    {
        if (FormCodeword(shards, entries))
        {
            return [];
        }

        List<PeerId> suspects = [];
        foreach (PeerId shard in shards)
        {
            List<PeerId> others = shards.FindAll(other => other != shard);
            if (FormCodeword(others, entries))
            {
                suspects.Add(shard);
            }
        }

        return suspects.Count == 1 ? suspects : [.. shards];
    }

    private bool FormCodeword(List<PeerId> shards, SortedDictionary<PeerId, ScrubEntry> entries)
    {
        List<(int Shard, ReadOnlyMemory<byte> Bytes)> signatures = [];
        foreach (PeerId copy in shards)
        {
            signatures.Add((copy.Shard.Value, entries[copy].Signature));
        }

        return ShardSignature.AreConsistent(backend.Code, signatures);
    }
}
