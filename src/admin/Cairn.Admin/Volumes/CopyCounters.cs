using Cairn.Transfer;
using Cairn.Volumes;

namespace Cairn.Admin.Volumes;

/// <summary>Lets a <see cref="TransferCounter"/> follow one operation that copies a volume's content.</summary>
public static class CopyCounters
{
    /// <summary>Returns a receiver that counts the bytes of data, without holes.</summary>
    public static IProgress<CopyProgress> CountData(this TransferCounter counter) =>
        new Receiver(counter, static progress => progress.DataBytes);

    /// <summary>Returns a receiver that counts the bytes of a raw image that is being written, with holes.</summary>
    internal static IProgress<CopyProgress> CountImage(this TransferCounter counter) =>
        new Receiver(counter, static progress => progress.CompletedOffset);

    private sealed class Receiver(TransferCounter counter, Func<CopyProgress, long> getBytes) : IProgress<CopyProgress>
    {
        private long _countedBytes;

        public void Report(CopyProgress value)
        {
            long bytes = getBytes(value);
            counter.Report(bytes - _countedBytes);
            _countedBytes = bytes;
        }
    }
}
