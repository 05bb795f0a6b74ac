using Cairn.Messaging;
using Cairn.Messaging.Configuration;
using Cairn.Messaging.Hosting;
using Cairn.Messaging.Security;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Http;

namespace Cairn.Daemons;

/// <summary>
/// Limits what clients may use of a daemon's gRPC port: connections, calls in flight, and streams. Each of these takes memory before any
/// method can check the caller. Other daemons are not counted, so clients can't lock them out.
/// </summary>
public sealed class ClientShares
{
    /// <summary>Each call can hold an unfinished request of 256 KiB.</summary>
    private const int CallsMax = 256;

    /// <summary>A client with more calls under way than this is slowed down, where <see cref="IsPaced"/>.</summary>
    private const int UnpacedCallsMax = 16;

    /// <summary>The delay for each further call in flight. That leaves a client about 500 calls a second.</summary>
    private static readonly TimeSpan Pace = TimeSpan.FromMilliseconds(2);

    private readonly Places<HttpContext> _calls;
    private readonly Places<HttpContext> _streams;

    /// <summary>Makes the shares that the configuration and the process's limit of open files allow.</summary>
    public ClientShares(CairnConfig config)
    {
        int connections = Math.Min(config.GetInt("ms_max_control_connections"), OpenFiles.Max / 8);
        Connections = new(connections, "gRPC connections", c => MayAsk(c), KeptOut);
        _calls = new(CallsMax, "gRPC calls", c => MayAsk(c), KeptOut);
        _streams = new(2 * connections, "gRPC streams", c => MayAsk(c), KeptOut);
    }

    /// <summary>The reasons why clients were recently turned away, on this port and on the daemon's others.</summary>
    public KeptOut KeptOut { get; } = new(TimeProvider.System);

    /// <summary>Whether a client has any rights here.</summary>
    public Func<Credential, bool> MayAsk { get; set; } = static _ => true;

    /// <summary>Whether calls share the processor with something that must not wait, such as Raft's heartbeats.</summary>
    public bool IsPaced { get; init; }

    /// <summary>The names of the methods that return an endless stream.</summary>
    public IReadOnlyList<string> Streams { get; init; } = [];

    internal Places<ConnectionContext> Connections { get; }

    /// <summary>Serves a call if its client has a place for it. Otherwise the client is told to try again.</summary>
    public async Task ServeAsync(HttpContext call, RequestDelegate serve)
    {
        if (call.Features.Get<PeerFeature>()?.Credential is { Name.Type: not EntityType.Client })
        {
            await serve(call);
            return;
        }

        Credential client = call.Features.Get<PeerFeature>()?.Credential ?? PeerConnections.Stranger;
        try
        {
            if (!TryTake(_calls, client, call))
            {
                call.Response.StatusCode = StatusCodes.Status429TooManyRequests; // gRPC takes that for "unavailable".
                return;
            }

            if (Streams.Any(name => call.Request.Path.Value!.EndsWith($"/{name}", StringComparison.Ordinal)))
            {
                call.Response.OnStarting(() => BecomeStream(client, call));
            }

            if (IsPaced && _calls.CountOf(client) - UnpacedCallsMax is > 0 and int beyond)
            {
                await Task.Delay(beyond * Pace, CancellationToken.None);
            }

            await serve(call);
        }
        finally
        {
            _calls.Leave(client, call);
            _streams.Leave(client, call);
        }
    }

    private static bool TryTake(Places<HttpContext> places, Credential client, HttpContext call) =>
        places.Take(client, call, static loser => loser.Abort());

    /// <summary>Counts a call as a stream from now on: its request has been read, and it mostly waits.</summary>
    private Task BecomeStream(Credential client, HttpContext call)
    {
        // A call that has failed begins its answer only after it has given up its place.
        if (_calls.Leave(client, call) && !TryTake(_streams, client, call))
        {
            call.Abort();
        }

        return Task.CompletedTask;
    }
}
