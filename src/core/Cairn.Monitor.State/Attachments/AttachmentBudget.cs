using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Attachments;

/// <summary>
/// Bounds the space of attachments, whose names their holders choose. It is separate from the size limit of a pool's
/// catalog, so that a reader cannot keep the pool's owner from creating volumes.
/// </summary>
internal sealed record AttachmentBudget(ImmutableSortedDictionary<string, long> BytesByEntity, long TotalBytes)
{
    /// <summary>Enough for 100,000 attachments with ordinary names.</summary>
    private const long MaxBytesPerEntity = 32 << 20;

    /// <summary>Beyond this total, each entity gets less, so that many keys cannot multiply the limit.</summary>
    private const long FullBytes = 128 << 20;

    private const long MaxBytesPerEntityWhileFull = 64 << 10;

    /// <summary>The size of an attachment without the names.</summary>
    private const int RecordBytes = 128;

    public static AttachmentBudget Empty { get; } =
        new(ImmutableSortedDictionary.Create<string, long>(StringComparer.Ordinal), TotalBytes: 0);

    public AttachmentBudget With(IEnumerable<Attachment> removed, IEnumerable<Attachment> added)
    {
        AttachmentBudget next = this;
        foreach (Attachment attachment in removed)
        {
            next = next.Add(attachment.Entity, -GetBytes(attachment));
        }

        foreach (Attachment attachment in added)
        {
            next = next.Add(attachment.Entity, GetBytes(attachment));
        }

        return next;
    }

    /// <summary>Requires that an attachment fits. A guest that returns needs no room for what it had before.</summary>
    /// <param name="replaced">The attachment whose place it takes, or null.</param>
    public void RequireRoom(Attachment attachment, Attachment? replaced)
    {
        long addedBytes = GetBytes(attachment) - (replaced is null ? 0 : GetBytes(replaced));
        long limit = TotalBytes < FullBytes ? MaxBytesPerEntity : MaxBytesPerEntityWhileFull;
        if (addedBytes > 0 && BytesByEntity.GetValueOrDefault(attachment.Entity) + addedBytes > limit)
        {
            throw new VolumeRefusedException(
                ErrorCode.LimitExceeded,
                $"the attachments of {attachment.Entity} have reached their limit of {limit >> 10} KiB"
            );
        }
    }

    private AttachmentBudget Add(string entity, long addedBytes)
    {
        long bytes = BytesByEntity.GetValueOrDefault(entity) + addedBytes;
        var bytesByEntity = bytes == 0 ? BytesByEntity.Remove(entity) : BytesByEntity.SetItem(entity, bytes);
        return new AttachmentBudget(bytesByEntity, TotalBytes + addedBytes);
    }

    /// <summary>Only the names are counted exactly, so the size does not change with the attachment's mode.</summary>
    private static long GetBytes(Attachment attachment)
    {
        string?[] names =
        [
            attachment.ExportName,
            attachment.Client?.Host,
            attachment.Client?.Process,
            attachment.Guest?.Endpoint,
            attachment.Guest?.Name,
            attachment.Guest?.Origin,
            attachment.Guest?.ChosenName,
        ];
        return RecordBytes + names.Sum(static name => name?.Length ?? 0);
    }
}
