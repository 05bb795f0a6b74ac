using System.Diagnostics;
using Cairn.Store.Devices;
using Cairn.Store.Rings;

namespace Cairn.Store.Reading;

/// <summary>
/// A large read that the disk delivers straight into the result, with one operation of the caller's
/// <see cref="DiskRing"/>. No thread waits for it.
/// </summary>
/// <param name="disk">The reader whose latency this read counts toward.</param>
/// <param name="read">The read.</param>
/// <param name="request">The operation that reads all pieces, from <see cref="DiskReader.PlanSingleRead"/>.</param>
/// <param name="onCompleted">
/// Called with whether the result is complete and verified. If not, the caller retries on the normal read path, which
/// diagnoses the error.
/// </param>
internal sealed class DirectRingRead(DiskReader disk, PendingRead read, BlockRead request, Action<bool> onCompleted)
    : IRingWaiter
{
    private readonly long _startedAt = Stopwatch.GetTimestamp();

    public void Begin(DiskRing ring, FileLocation location)
    {
        try
        {
            ring.Read(location, request.Buffer, this, usesPageCache: false);
        }
        catch (ObjectDisposedException)
        {
            OnCompleted(result: 0); // The file has been closed.
        }
    }

    public void OnCompleted(int result)
    {
        disk.Latency.Record(_startedAt);
        bool isComplete = result == request.Buffer.Length;
        bool isIntact = isComplete && DiskReader.TryVerifyInResult(read.Pieces, read.Memory.Span, read.Onode);
        onCompleted(isIntact);
    }
}
