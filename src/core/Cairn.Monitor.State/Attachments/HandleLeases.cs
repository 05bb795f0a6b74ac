using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Attachments;

/// <summary>
/// Decides when a command must wait for the leases of other handles. For <see cref="Attachment.LeaseMs"/> after its last
/// confirmation, a writer, or any reader of a clone, may rely on its cached map of the objects that exist.
/// </summary>
/// <remarks>
/// A lease belongs either to an attended attachment, or is covered by <see cref="CatalogVolume.LeaseEndsMs"/>.
/// <see cref="CatalogEditor"/> derives that time at the end of every transaction, so no handler can forget it. A command
/// that replaces the content waits for all leases. A new writer waits only for those of readers, because the guest of a
/// former writer has a stale cache anyway, and a failover must be quick.
/// </remarks>
internal static class HandleLeases
{
    /// <summary>Records the leases of the handles that a transaction has stopped listing.</summary>
    /// <param name="closed">The handle that its own process has closed with this transaction, or null.</param>
    /// <returns>A changed copy of <paramref name="after"/>, or null if no such handle can have a lease.</returns>
    public static CatalogVolume? RecordEvictions(
        CatalogVolume before,
        CatalogVolume after,
        HandleKey? closed,
        long clockMs
    )
    {
        // Most transactions keep the same array, and then need no search.
        if (before.Attachments == after.Attachments)
        {
            return null;
        }

        HashSet<HandleKey> accountedFor = [.. after.Attended.Select(HandleKey.Of)];
        if (closed is not null)
        {
            accountedFor.Add(closed.Value);
        }

        IEnumerable<Attachment> leaseHolders = before.Attended.Where(a => MayHaveObjectMap(before, a));
        Attachment[] evicted = [.. leaseHolders.Where(a => !accountedFor.Contains(HandleKey.Of(a)))];
        if (evicted.Length == 0)
        {
            return null;
        }

        long endsMs = clockMs + Attachment.LeaseMs;
        long readerEndsMs = evicted.Any(IsReader) ? endsMs : after.ReaderLeaseEndsMs;
        return after with { LeaseEndsMs = endsMs, ReaderLeaseEndsMs = readerEndsMs };
    }

    /// <summary>
    /// Counts the handles for which a revocation waits: the selected ones that are attended, or else one if a handle
    /// that is not listed may have a lease.
    /// </summary>
    public static int CountForRevocation(
        CatalogEditor editor,
        CatalogVolume volume,
        Func<Attachment, bool> isSelected
    ) => Count(editor, volume, isSelected, volume.LeaseEndsMs);

    /// <summary>Ends the leases of a clone's readers for a holder that is about to be granted the lock.</summary>
    /// <returns>The stored volume.</returns>
    public static CatalogVolume EndForNewOwner(CatalogEditor editor, CatalogVolume volume, Attachment owner)
    {
        // The new owner itself will learn the new version before it writes.
        return EndForReaders(editor, volume, a => IsReader(a) && !ReferenceEquals(a, owner));
    }

    /// <summary>Ends the leases of a clone's readers for a move, after which it can be written in another pool.</summary>
    /// <returns>The stored volume.</returns>
    public static CatalogVolume EndForMove(CatalogEditor editor, CatalogVolume volume) =>
        EndForReaders(editor, volume, IsReader);

    /// <summary>
    /// A reader trusts its map for only one version of the record. While the caller waits, each reader either learns the
    /// new version or loses its lease.
    /// </summary>
    private static CatalogVolume EndForReaders(
        CatalogEditor editor,
        CatalogVolume volume,
        Func<Attachment, bool> isSelected
    )
    {
        if (!volume.Record.ReadsFromParent)
        {
            return volume;
        }

        editor.Reply.Evicted = (uint)Count(editor, volume, isSelected, volume.ReaderLeaseEndsMs);
        return editor.IncreaseVersion(volume);
    }

    private static int Count(
        CatalogEditor editor,
        CatalogVolume volume,
        Func<Attachment, bool> isSelected,
        long unlistedLeaseEndsMs
    )
    {
        int listed = volume.Attended.Count(isSelected);
        if (listed > 0)
        {
            return listed;
        }

        // Monitors that have just been recovered do not know all handles yet.
        bool mayHaveUnlisted = editor.Draft.ClockMs < unlistedLeaseEndsMs || editor.IsInGracePeriod(volume.Pool);
        return mayHaveUnlisted ? 1 : 0;
    }

    private static bool IsReader(Attachment attachment) => ServesCurrentContent(attachment) && !attachment.IsWriter;

    /// <summary>A writable handle counts even without the lock, because it may not know yet that it has lost it.</summary>
    private static bool MayHaveObjectMap(CatalogVolume volume, Attachment attachment) =>
        ServesCurrentContent(attachment) && (attachment.Writable || volume.Record.ReadsFromParent);

    /// <summary>A snapshot never changes, and the monitors refuse the result of a job that has been evicted.</summary>
    private static bool ServesCurrentContent(Attachment attachment) => attachment.Snapshot == 0 && !attachment.RunsJob;
}
