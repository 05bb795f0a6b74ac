using Cairn.Messaging.DataPlane.Loops;
using Cairn.Store.Rings;

namespace Cairn.Osd.Shards;

/// <summary>Gives a shard's event loop an io_uring. The store uses it for the I/O that this loop requests.</summary>
internal sealed class LoopRing(KernelRing ring) : ILoopDevice
{
    public int Descriptor => ring.Descriptor;

    public void Attach() => DiskRing.Current = ring;

    public void Submit() => ring.Submit();

    public void Complete() => ring.Complete();
}
