using System.Runtime.CompilerServices;

namespace Cairn.Volumes.Copying;

/// <summary>
/// A copy within one volume that treats each object as a whole, such as a copy-up or a rollback. The data does not pass
/// through the engine, so each batch only names an object, and the engine's pacer paces the whole step.
/// </summary>
/// <param name="listObjects">Lists the numbers of the objects in ascending order.</param>
/// <param name="copyObject">Copies the object with a number. Repeating that must be harmless.</param>
internal sealed class ObjectCopy(
    Volume volume,
    Func<CancellationToken, IAsyncEnumerable<long>> listObjects,
    Func<long, Task> copyObject
)
{
    private readonly ObjectLayout _layout = new(volume.Info.ObjectSize);

    /// <inheritdoc cref="ExtentSource.Origin"/>
    public Volume? Origin { get; init; }

    /// <inheritdoc cref="ExtentSource.StartOffset"/>
    public long StartOffset { get; init; }

    /// <param name="window">The most objects in flight.</param>
    public Task RunAsync(CopyEngine engine, int window, CancellationToken token)
    {
        ExtentSource source = new(volume.Size, window, ListBatchesAsync) { Origin = Origin, StartOffset = StartOffset };
        return engine.RunAsync(source, new Sink(_layout, copyObject, engine.Pacer), token);
    }

    private async IAsyncEnumerable<ExtentBatch> ListBatchesAsync([EnumeratorCancellation] CancellationToken token)
    {
        long first = _layout.GetObjectNumber(StartOffset);
        await foreach (long number in listObjects(token).NoContext())
        {
            if (number >= first)
            {
                VolumeExtent extent = new(_layout.GetObjectStart(number), _layout.ObjectSize, IsData: true);
                yield return new ExtentBatch([extent]);
            }
        }
    }

    private sealed class Sink(ObjectLayout layout, Func<long, Task> copyObject, Pacer pacer) : IExtentSink
    {
        public bool IsOrdered => false;

        /// <summary>Only the wait for the pacer is canceled. A step that has begun runs to its end.</summary>
        public bool CanAbandonWrites => true;

        public Task WriteAsync(ExtentBatch batch, CancellationToken token) =>
            pacer.RunAsync(() => copyObject(layout.GetObjectNumber(batch.Offset)), token);

        public Task CompleteAsync(long size, CancellationToken token) => Task.CompletedTask;
    }
}
