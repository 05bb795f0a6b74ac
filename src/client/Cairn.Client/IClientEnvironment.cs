using Cairn.Client.Objecter;
using Cairn.Configuration;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.DataPlane;
using Cairn.Security;
using Microsoft.Extensions.Logging;

namespace Cairn.Client;

/// <summary>
/// The client's only access to the network, the clock and randomness. <see cref="SystemEnvironment"/> is the real one.
/// The simulator has its own, in which the client runs deterministically on one thread (see
/// <see cref="Messaging.TaskContextExtensions"/>).
/// </summary>
internal interface IClientEnvironment
{
    TimeProvider Time { get; }

    string HostName { get; }

    /// <summary>The identity that the client presents to daemons.</summary>
    Credential Credential { get; }

    /// <summary>Returns a random number for use as an ID.</summary>
    ulong NextRandom();

    IMonitorSession CreateMonitorSession(CairnConfig config, ILogger logger);

    /// <summary>
    /// Connects to the session's OSD. The session receives the connection's frames, and is notified when it closes.
    /// </summary>
    /// <inheritdoc cref="DataConnector.ConnectAsync" path="/exception"/>
    Task<IDataConnection> ConnectAsync(OsdSession session, CancellationToken cancellationToken);

    /// <inheritdoc cref="DataConnector.TryDeferSends"/>
    bool TryDeferSends(IDeferredSender sends);
}
