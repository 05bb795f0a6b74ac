using Cairn.Csi.Wire;
using Cairn.Hosting;
using Grpc.Core;
using static Cairn.Csi.Wire.PluginCapability.Types;

namespace Cairn.Csi;

/// <summary>
/// Describes the driver. It answers without the cluster, because restarting the driver would not end an outage.
/// </summary>
internal sealed class IdentityService(string name) : Identity.IdentityBase
{
    public override Task<GetPluginInfoResponse> GetPluginInfo(
        GetPluginInfoRequest request,
        ServerCallContext context
    ) => Task.FromResult(new GetPluginInfoResponse { Name = name, VendorVersion = ReleaseVersion.Text });

    public override Task<GetPluginCapabilitiesResponse> GetPluginCapabilities(
        GetPluginCapabilitiesRequest request,
        ServerCallContext context
    )
    {
        PluginCapability[] capabilities =
        [
            new() { Service = new() { Type = Service.Types.Type.ControllerService } },
            new() { Service = new() { Type = Service.Types.Type.GroupControllerService } },
            new() { VolumeExpansion = new() { Type = VolumeExpansion.Types.Type.Online } },
        ];
        return Task.FromResult(new GetPluginCapabilitiesResponse { Capabilities = { capabilities } });
    }

    public override Task<ProbeResponse> Probe(ProbeRequest request, ServerCallContext context) =>
        Task.FromResult(new ProbeResponse { Ready = true });
}
