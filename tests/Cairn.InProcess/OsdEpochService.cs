using Cairn.Hosting.Wire;
using Grpc.Core;

namespace Cairn.InProcess;

/// <summary>
/// The admin service that the simulated OSDs share. It reports the epoch that all of them have, which commands such as
/// <c>osd blocklist add</c> wait for. All other calls fail as unimplemented.
/// </summary>
internal sealed class OsdEpochService(SimulatorThread simulator) : OsdAdmin.OsdAdminBase
{
    public override async Task<OsdStatusReply> OsdStatus(OsdStatusRequest request, ServerCallContext context)
    {
        uint epoch = await simulator.QueryAsync(static cluster =>
            cluster.Osds.Min(static osd => osd.Process!.Map.Epoch.Value)
        );
        return new OsdStatusReply { Epoch = epoch };
    }
}
