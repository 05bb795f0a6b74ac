using Cairn.Common;
using Cairn.Maps;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Objects;
using Cairn.Osd.Gateway;
using Cairn.Security;

namespace Cairn.Osd.Tests.Gateway;

public sealed class GrpcReplySinkTests
{
    [Theory]
    [InlineData(5u, true)]
    [InlineData(6u, false)]
    public void A_dropped_write_may_have_been_executed_only_if_the_map_has_changed(uint osdEpoch, bool isUnexecuted)
    {
        using GrpcReplySink sink = new(new Credential(EntityName.Client("a")), "", CancellationToken.None);

        sink.Send(new OpRejectedFrame(new RequestId(1, 1), new Epoch(5), new Epoch(osdEpoch)));

        Assert.Equal(isUnexecuted, sink.WasDroppedUnexecuted);
    }
}
