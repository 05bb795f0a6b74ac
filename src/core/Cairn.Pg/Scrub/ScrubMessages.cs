using Cairn.Objects;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Scrub;

/// <summary>The primary asks a replica what it holds of a chunk, which is not written meanwhile.</summary>
/// <param name="Sequence">Identifies the chunk, so that answers about another one can be ignored.</param>
/// <param name="UpTo">The last object of the chunk. With null, the chunk goes to the end.</param>
/// <param name="Deep">Read and check the data too.</param>
public sealed record ScrubRequest(ulong Sequence, ObjectId? After, ObjectId? UpTo, bool Deep) : PgMessage
{
    /// <summary>
    /// Only whether the data that older states have of their own can be read. That is for a time before the rest: nobody writes it, so
    /// that no write need wait, or have it read again. Only where there are some, hence where every program knows it.
    /// </summary>
    public bool OfKept { get; init; }
}

/// <summary>A copy's objects in a chunk, in order.</summary>
public sealed record ScrubMap(ulong Sequence, IReadOnlyList<ScrubEntry> Entries) : PgMessage;

/// <summary>The primary tells its replicas what scrubs found.</summary>
public sealed record ScrubReport(ScrubFindings Findings) : PgMessage;

/// <summary>One object as one copy has it.</summary>
/// <param name="DataDigest">CRC-32C of the data; 0 unless the scrub is deep.</param>
/// <param name="ReadFailed">The data could not be read, or did not match its checksum.</param>
public readonly record struct ScrubEntry(
    ObjectId Object, Eversion Version, ulong Size, uint XattrDigest, uint OmapDigest, uint DataDigest, bool ReadFailed);
