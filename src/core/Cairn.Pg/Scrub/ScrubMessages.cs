using Cairn.Objects;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Scrub;

/// <summary>
/// Requests a replica's scrub map of a chunk. The map is only used if the chunk is not written in the meantime.
/// </summary>
/// <param name="Sequence">Identifies the chunk, so that replies for another one can be ignored.</param>
/// <param name="UpTo">The last object of the chunk, or null if the chunk extends to the end of the PG.</param>
/// <param name="Deep">Whether to read and verify the data too.</param>
public sealed record ScrubRequest(ulong Sequence, ObjectId? After, ObjectId? UpTo, bool Deep) : PgMessage
{
    /// <summary>
    /// Whether to check only the unshared data of clones. This is a separate, earlier pass: clones are immutable, so no
    /// write has to wait for it or can preempt it. It is only sent if there are clones, in which case every OSD
    /// supports it.
    /// </summary>
    public bool ClonesOnly { get; init; }
}

/// <summary>A replica's objects in a chunk, in order.</summary>
public sealed record ScrubMap(ulong Sequence, IReadOnlyList<ScrubEntry> Entries) : PgMessage;

/// <summary>Reports the scrub findings from the primary to its replicas.</summary>
public sealed record ScrubReport(ScrubFindings Findings) : PgMessage;

/// <summary>The state of one object on one replica.</summary>
/// <param name="DataDigest">CRC-32C of the data; 0 unless the scrub is deep.</param>
/// <param name="ReadFailed">Whether the data could not be read or did not match its checksum.</param>
public readonly record struct ScrubEntry(
    ObjectId Object,
    Eversion Version,
    ulong Size,
    uint XattrDigest,
    uint OmapDigest,
    uint DataDigest,
    bool ReadFailed
)
{
    /// <summary>A shard's <see cref="Erasure.ShardSignature"/>, which it has instead of a data digest.</summary>
    public byte[]? Signature { get; init; }

    /// <summary>Whether a shard has a readable clone that does not fit the others. The primary sets this.</summary>
    public bool HasWrongClone { get; init; }
}
