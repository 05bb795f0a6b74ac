namespace Cairn.Transfer;

/// <summary>The progress of a transfer. It can be read while the transfer runs.</summary>
public sealed class TransferCounter : IProgress<long>
{
    private long _bytes;
    private long _files;

    /// <summary>The bytes transferred so far.</summary>
    public long Bytes => Interlocked.Read(ref _bytes);

    /// <summary>The files completed so far.</summary>
    public long Files => Interlocked.Read(ref _files);

    /// <summary>The size of the entire transfer, or null if it is not known.</summary>
    public long? TotalBytes { get; internal set; }

    /// <summary>Adds a number of bytes.</summary>
    public void Report(long value) => Interlocked.Add(ref _bytes, value);

    internal void RecordFileCompleted() => Interlocked.Increment(ref _files);
}
