using Cairn.Messaging.DataPlane.Loops;
using Cairn.Store.Rings;

namespace Cairn.Osd.Shards;

/// <summary>Gives a shard's loop an io_uring, which the store then uses for what that loop asks of it.</summary>
internal sealed class LoopRing(KernelRing ring) : ILoopDevice
{
    public int Descriptor => ring.Descriptor;

    public void Attach() => DiskRing.Current = ring;

    public void Submit() => ring.Submit();

    public void Complete() => ring.Complete();
}
