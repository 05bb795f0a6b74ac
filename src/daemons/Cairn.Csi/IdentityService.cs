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
    ) =>
        Task.FromResult(
            new GetPluginCapabilitiesResponse
            {
                Capabilities =
                {
                    new PluginCapability { Service = new() { Type = Service.Types.Type.ControllerService } },
                    new PluginCapability { Service = new() { Type = Service.Types.Type.GroupControllerService } },
                    new PluginCapability { VolumeExpansion = new() { Type = VolumeExpansion.Types.Type.Online } },
                },
            }
        );

    public override Task<ProbeResponse> Probe(ProbeRequest request, ServerCallContext context) =>
        Task.FromResult(new ProbeResponse { Ready = true });
}
