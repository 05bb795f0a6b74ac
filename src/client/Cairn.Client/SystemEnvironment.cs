using System.Security.Cryptography;
using Cairn.Client.Objecter;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.DataPlane;
using Cairn.Security;
using Microsoft.Extensions.Logging;

namespace Cairn.Client;

/// <summary>The host that this process runs on, with its sockets and its random number generator.</summary>
internal sealed class SystemEnvironment(DataPlaneOptions options, GatewayUser? user = null) : IClientEnvironment
{
    private readonly DataConnector _connector = new(options);

    public TimeProvider Time => options.Time;

    public string HostName => Environment.MachineName;

    public Credential Credential => options.Identity.Credential;

    public ulong NextRandom() => BitConverter.ToUInt64(RandomNumberGenerator.GetBytes(sizeof(ulong)));

    public IMonitorSession CreateMonitorSession(CairnConfig config, ILogger logger) =>
        new MonitorSession(config, options.Identity, logger, user);

    public async Task<IDataConnection> ConnectAsync(OsdSession session, CancellationToken cancellationToken)
    {
        EntityName osd = EntityName.Osd(session.Osd.Value);
        return await _connector.ConnectAsync(session.Address, osd, session, cancellationToken).NoContext();
    }

    public bool TryDeferSends(IDeferredSender sends) => _connector.TryDeferSends(sends);
}
