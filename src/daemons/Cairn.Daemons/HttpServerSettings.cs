using System.Net;
using Cairn.Daemons.Certificates;
using Microsoft.AspNetCore.Server.Kestrel.Core;

namespace Cairn.Daemons;

/// <summary>The addresses and connection limits of a service that serves HTTP.</summary>
public sealed record HttpServerSettings
{
    public required IReadOnlyList<IPEndPoint> Http { get; init; }

    public required IReadOnlyList<IPEndPoint> Https { get; init; }

    /// <summary>Null only if there are no addresses for HTTPS.</summary>
    public required ServerCertificate? Certificate { get; init; }

    public HttpProtocols Protocols { get; init; } = HttpProtocols.Http1AndHttp2;

    public required int MaxConnections { get; init; }

    public required int MaxConnectionsPerAddress { get; init; }

    /// <summary>The networks of proxies, to which the limits for one address do not apply.</summary>
    public IReadOnlyList<IPNetwork> TrustedProxies { get; init; } = [];

    /// <summary>How much of a connection's input is buffered before it is read.</summary>
    public required int MaxReadBufferBytes { get; init; }

    /// <summary>How long stopping the server waits for requests in progress.</summary>
    public required TimeSpan StopTimeout { get; init; }
}
