using System.Net;
using Cairn.Common;
using Cairn.Hosting.Listening;
using Microsoft.Extensions.Logging;

namespace Cairn.Daemons;

/// <summary>Logs the failed handshakes on one port. Anyone can cause them, so they are rate-limited.</summary>
/// <param name="port">The name of the port, such as "Raft".</param>
public sealed partial class HandshakeLog(string port, TimeProvider time, ILogger logger)
{
    private const int MaxReasonChars = 200;

    private readonly LogRateLimiter _limiter = new();

    public void Write(EndPoint? remote, string reason)
    {
        if (_limiter.TryAcquire(time))
        {
            string printable = PrintableText.Truncate(reason, MaxReasonChars);
            Rejected(logger, port, remote, printable);
        }
    }

    [LoggerMessage(1910, LogLevel.Information, "rejected {Port} connection from {Remote}: {Reason}")]
    private static partial void Rejected(ILogger logger, string port, EndPoint? remote, string reason);
}
