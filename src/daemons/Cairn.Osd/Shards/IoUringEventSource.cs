using Cairn.Messaging.DataPlane.Loops;
using Cairn.Store.Rings;

namespace Cairn.Osd.Shards;

/// <summary>Gives a shard's event loop an io_uring. The store uses it for the I/O that this loop requests.</summary>
internal sealed class IoUringEventSource(IoUringDiskRing ring) : ILoopEventSource
{
    public int Descriptor => ring.Descriptor;

    public void AttachToCurrentThread() => DiskRing.Current = ring;

    public void Submit() => ring.Submit();

    public void ProcessCompletions() => ring.ProcessCompletions();
}
