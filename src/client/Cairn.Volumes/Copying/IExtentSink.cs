namespace Cairn.Volumes.Copying;

/// <summary>Where a <see cref="CopyEngine"/> stores batches.</summary>
internal interface IExtentSink
{
    /// <summary>
    /// Whether the sink gets its batches one at a time and in the source's order, as a stream needs them. Otherwise the
    /// writes are concurrent, and only those of batches that need no read begin in the source's order.
    /// </summary>
    bool IsOrdered { get; }

    /// <summary>
    /// Whether the failure of another batch cancels the writes in progress. That is wrong if the caller undoes a failed
    /// copy, and an abandoned write could take effect after that.
    /// </summary>
    bool CanAbandonWrites => false;

    /// <summary>Stores a batch. If the task succeeds, the sink must no longer use the batch's data.</summary>
    Task WriteAsync(ExtentBatch batch, CancellationToken token);

    /// <summary>Ends a copy whose batches have all been stored.</summary>
    /// <param name="size">See <see cref="ExtentSource.Size"/>.</param>
    Task CompleteAsync(long size, CancellationToken token);
}
