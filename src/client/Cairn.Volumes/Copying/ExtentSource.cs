namespace Cairn.Volumes.Copying;

/// <summary>What a <see cref="CopyEngine"/> copies. Ranges that it does not list are not written.</summary>
/// <param name="Size">The size in bytes of the content, including its holes.</param>
/// <param name="Window">
/// The most batches in flight. Together with the size of the batches, this bounds the memory of a copy.
/// </param>
/// <param name="ListBatches">Lists the batches. The engine calls it once.</param>
internal sealed record ExtentSource(
    long Size,
    int Window,
    Func<CancellationToken, IAsyncEnumerable<ExtentBatch>> ListBatches
)
{
    /// <summary>The window for batches that have a single extent.</summary>
    public const int StreamWindow = 16;

    /// <summary>The volume whose content is copied, or null. The copy fails if that volume may have lost data.</summary>
    public Volume? Origin { get; init; }

    /// <summary>The offset below which an earlier copy is complete. The listing omits what ends there.</summary>
    public long StartOffset { get; init; }

    /// <summary>
    /// Whether each batch starts at or after the end of the previous one. Otherwise no offset is known to be complete
    /// before the end. If batches overlap, they must bring their data, so that the sink gets them in order.
    /// </summary>
    public bool IsAscending { get; init; } = true;
}
