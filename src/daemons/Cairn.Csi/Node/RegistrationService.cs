using Cairn.Csi.Wire;
using Grpc.Core;
using Microsoft.Extensions.Logging;

namespace Cairn.Csi.Node;

/// <summary>
/// Announces the driver to the kubelet, which calls every socket that appears in its plugin registry.
/// </summary>
/// <param name="socket">The driver's socket. Its path must be the same for the kubelet.</param>
internal sealed class RegistrationService(string name, string socket, ILogger logger) : Registration.RegistrationBase
{
    public override Task<PluginInfo> GetInfo(InfoRequest request, ServerCallContext context)
    {
        PluginInfo info = new()
        {
            Type = "CSIPlugin",
            Name = name,
            Endpoint = socket,
            SupportedVersions = { "1.0.0" },
        };
        return Task.FromResult(info);
    }

    public override Task<RegistrationStatusResponse> NotifyRegistrationStatus(
        RegistrationStatus request,
        ServerCallContext context
    )
    {
        if (!request.PluginRegistered)
        {
            logger.RegistrationFailed(request.Error);
        }

        return Task.FromResult(new RegistrationStatusResponse());
    }
}
