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

        Eversion version = metadataMismatch?.Version ?? copies.First().Value.Version;
        InconsistentObject found = new(id, AuthoritativeOsd: null, version, errors);

        // A repair needs a clear majority for the metadata. The primary must not break a tie: rebuilt shards get their
        // attributes from it, so its damage is the most likely to spread.
        return ScrubMapComparer.IsTied(metadata.Values) ? found : PlanRepair(found, goodShards);
    }

    private static ScrubErrors GetReadErrors(ScrubEntry entry)
    {
        ScrubErrors errors = entry.ReadFailed ? ScrubErrors.ReadError : ScrubErrors.None;
        return entry.HasWrongClone ? errors | ScrubErrors.DataMismatch : errors;
    }

    /// <summary>Decides which bad shards stay in use, and names an authority if a repair can succeed.</summary>
    private InconsistentObject PlanRepair(InconsistentObject found, List<PeerId> goodShards)
    {
        List<PeerId> usable = ListShardsWithOnly(found, ScrubErrors.ReadError);
        if (backend.Locator.HasEnoughShards(goodShards))
        {
            return found with { AuthoritativeOsd = goodShards[0], UsableShards = [.. usable] };
        }

        // Without k good shards, the scrub cannot have determined which of the suspects has the wrong data.
        if (found.ErrorsByOsd.Values.Any(static errors => errors.HasFlag(ScrubErrors.DataMismatch)))
        {
            return found;
        }

        // Each stripe is decoded by itself, and may need any shard. One with wrong xattrs can stay in use only if the
        // primary's are right, because a repair copies those.
        List<PeerId> withRightMetadata = [.. goodShards, .. usable];
        if (withRightMetadata.Contains(pg.Whoami))
        {
            usable = ListShardsWithOnly(found, ScrubErrors.ReadError | ScrubErrors.XattrMismatch);
        }

        // The repair would overwrite any other shard of this version, although a stripe may depend on its blocks.
        IEnumerable<PeerId> discarded = found.ErrorsByOsd.Keys.Except(usable);
        bool discardsData = discarded.Any(shard => MayHaveRightData(found.ErrorsByOsd[shard]));
        if (discardsData || !backend.Locator.HasEnoughShards([.. goodShards, .. usable]))
        {
            return found;
        }

        return found with
        {
            AuthoritativeOsd = withRightMetadata[0],
            UsableShards = [.. usable],
        };
    }

    private static bool MayHaveRightData(ScrubErrors errors) =>
        !errors.HasFlag(ScrubErrors.Missing) && !errors.HasFlag(ScrubErrors.VersionMismatch);

    private static List<PeerId> ListShardsWithOnly(InconsistentObject found, ScrubErrors tolerated) =>
        [.. found.ErrorsByOsd.Keys.Where(shard => (found.ErrorsByOsd[shard] & ~tolerated) == ScrubErrors.None)];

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
