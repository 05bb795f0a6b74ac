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
    /// <summary>Finds the shards of an object that have wrong metadata or wrong data.</summary>
    /// <param name="id">The object.</param>
    /// <param name="copies">The scrub entry of each copy that has the object.</param>
    /// <param name="all">All copies that were scrubbed, including any that lack the object.</param>
    /// <returns>The inconsistency, or null if there is none.</returns>
    public InconsistentObject? FindInconsistency(
        ObjectId id,
        SortedDictionary<PeerId, ScrubEntry> copies,
        IEnumerable<PeerId> all
    )
    {
        // Each shard has different data, and thus a different signature (a checksum of that data). Once the results of
        // reading the data are removed, only metadata remains, which must be identical on all shards.
        SortedDictionary<PeerId, ScrubEntry> metadata = RemoveDataResults(copies);

        InconsistentObject? metadataMismatch = ScrubMapComparer.CompareCopies(id, pg.Whoami, metadata, all);
        var errors = metadataMismatch?.ErrorsByOsd ?? ImmutableSortedDictionary<PeerId, ScrubErrors>.Empty;
        foreach ((PeerId copy, ScrubEntry entry) in copies)
        {
            ScrubErrors readErrors = GetReadErrors(entry);
            if (readErrors != ScrubErrors.None)
            {
                errors = errors.SetItem(copy, errors.GetValueOrDefault(copy) | readErrors);
            }
        }

        // The data is checked only among the shards that are readable, and whose metadata is right.
        List<PeerId> goodShards = [.. copies.Keys.Where(copy => !errors.ContainsKey(copy))];
        foreach (PeerId suspect in FindDataMismatches(goodShards, copies))
        {
            errors = errors.Add(suspect, ScrubErrors.DataMismatch);
            goodShards.Remove(suspect);
        }

        if (errors.IsEmpty)
        {
            return null;
        }

        PeerId? authority = ChooseRepairAuthority(goodShards, metadata);
        Eversion version = metadataMismatch?.Version ?? copies.First().Value.Version;
        InconsistentObject found = new(id, authority, version, errors);

        // Bad blocks are decoded stripe by stripe, which does not need any shard to be readable as a whole.
        return found.HasOnlyReadErrors ? found with { AuthoritativeOsd = authority ?? pg.Whoami } : found;
    }

    private static ScrubErrors GetReadErrors(ScrubEntry entry)
    {
        ScrubErrors errors = entry.ReadFailed ? ScrubErrors.ReadError : ScrubErrors.None;
        return entry.HasWrongClone ? errors | ScrubErrors.DataMismatch : errors;
    }

    /// <summary>Returns the good shard on which a repair is based, or null if the object cannot be repaired.</summary>
    private PeerId? ChooseRepairAuthority(List<PeerId> goodShards, SortedDictionary<PeerId, ScrubEntry> metadata)
    {
        // A repair needs k good shards and a clear majority for the metadata. The primary must not break a tie: rebuilt
        // shards get their attributes from it, so its damage is the most likely to spread.
        bool canRepair = backend.Locator.HasEnoughShards(goodShards) && !ScrubMapComparer.IsTied(metadata.Values);
        return canRepair ? goodShards[0] : (PeerId?)null;
    }

    private static SortedDictionary<PeerId, ScrubEntry> RemoveDataResults(SortedDictionary<PeerId, ScrubEntry> copies)
    {
        SortedDictionary<PeerId, ScrubEntry> metadata = [];
        foreach ((PeerId copy, ScrubEntry entry) in copies)
        {
            metadata.Add(copy, entry with { Signature = null, ReadFailed = false, HasWrongClone = false });
        }

        return metadata;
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
