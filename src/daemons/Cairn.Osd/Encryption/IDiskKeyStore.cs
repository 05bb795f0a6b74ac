using Cairn.Maps.Commands;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Google.Protobuf;

namespace Cairn.Osd.Encryption;

/// <summary>An OSD's secrets in the monitors.</summary>
internal interface IDiskKeyStore
{
    /// <param name="sealedKeys">Keys for the monitors to unseal, if they can.</param>
    Task<GetSecretsReply> GetAsync(IEnumerable<ByteString> sealedKeys, CancellationToken token);

    /// <exception cref="OsdStartException">The monitors refused the command.</exception>
    Task ApplyAsync(Command command, CancellationToken token);
}

internal sealed class MonitorDiskKeyStore(MonitorSession monitors) : IDiskKeyStore
{
    public Task<GetSecretsReply> GetAsync(IEnumerable<ByteString> sealedKeys, CancellationToken token)
    {
        var request = new GetSecretsRequest { Sealed = { sealedKeys } };
        return monitors.CallAsync((client, call) => client.GetSecretsAsync(request, call), token);
    }

    public async Task ApplyAsync(Command command, CancellationToken token)
    {
        CommandResult result = await monitors.SubmitCommandAsync(command, token);
        if (result.Status != CommandStatus.Ok)
        {
            throw new OsdStartException(result.Code, result.Message);
        }
    }
}
