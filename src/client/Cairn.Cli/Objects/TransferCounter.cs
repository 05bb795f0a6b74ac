namespace Cairn.Cli.Objects;

/// <summary>The progress of a transfer. Many tasks update it concurrently, and the progress bar reads it.</summary>
internal sealed class TransferCounter : IProgress<long>
{
    private long _bytes;
    private long _files;

    public long Bytes => Interlocked.Read(ref _bytes);

    public long Files => Interlocked.Read(ref _files);

    public void Report(long value) => Interlocked.Add(ref _bytes, value);

    public void RecordFileCompleted() => Interlocked.Increment(ref _files);
}
