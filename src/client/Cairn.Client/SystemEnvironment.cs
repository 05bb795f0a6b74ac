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
internal sealed class SystemEnvironment(DataConnector connector, GatewayUser? user = null) : IClientEnvironment
{
    public TimeProvider Time => connector.Time;

    public string HostName => Environment.MachineName;

    public Credential Credential => connector.Options.Identity.Credential;

    public ulong NextRandom() => BitConverter.ToUInt64(RandomNumberGenerator.GetBytes(sizeof(ulong)));

    public IMonitorSession CreateMonitorSession(CairnConfig config, ILogger logger) =>
        new MonitorSession(config, connector.Options.Identity, logger, user);

    public async Task<IDataConnection> ConnectAsync(OsdSession session, CancellationToken cancellationToken)
    {
        EntityName osd = EntityName.Osd(session.Osd.Value);
        return await connector.ConnectAsync(session.Address, osd, session, cancellationToken).NoContext();
    }

    public bool TryDeferSends(IDeferredSender sends) => connector.TryDeferSends(sends);
}
