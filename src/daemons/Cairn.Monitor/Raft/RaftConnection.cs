using System.IO.Pipelines;
using System.Net.Security;
using System.Net.Sockets;
using Cairn.Messaging;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Http.Features;

namespace Cairn.Monitor.Raft;

/// <summary>A TLS connection between two Raft ports, in the form that DotNext expects.</summary>
internal sealed class RaftConnection : ConnectionContext, IDuplexPipe, IDisposable
{
    /// <summary>DotNext sizes its frames by the writer's buffer. Its own TCP transport uses this size.</summary>
    private const int FrameBytes = 512;

    private readonly RaftStream _stream;

    /// <param name="socket">A connected socket, which this object disposes.</param>
    public RaftConnection(Socket socket)
    {
        socket.NoDelay = true;
        RemoteEndPoint = socket.RemoteEndPoint;
        _stream = new RaftStream(new NetworkStream(socket, ownsSocket: true));
        Input = PipeReader.Create(Tls);
        Output = PipeWriter.Create(Tls, new StreamPipeWriterOptions(minimumBufferSize: FrameBytes));
        Transport = this;
    }

    public SslStream Tls => _stream;

    public PipeReader Input { get; }

    public PipeWriter Output { get; }

    public override IDuplexPipe Transport { get; set; }

    public override string ConnectionId { get; set; } = "";

    public override IFeatureCollection Features { get; } = new FeatureCollection();

    public override IDictionary<object, object?> Items { get; set; } = new Dictionary<object, object?>();

    /// <summary>
    /// Makes the accepting side give up on a peer that stops sending in the middle of a request. A request lasts from its
    /// first byte until the reply, because each has a reply, and the peer waits for that before it sends another.
    /// </summary>
    public void LimitSilenceInRequests(TimeSpan maxSilence, TimeProvider time) =>
        _stream.Limit = new SilenceLimit(maxSilence, time);

    public override void Abort(ConnectionAbortedException abortReason) => Dispose();

    public void Dispose() => Tls.Dispose();

    public override ValueTask DisposeAsync()
    {
        Dispose();
        return base.DisposeAsync();
    }

    private sealed record SilenceLimit(TimeSpan Duration, TimeProvider Time);

    /// <summary>Reports a broken connection with the exception that DotNext does not log as an error.</summary>
    private sealed class RaftStream(Stream inner) : SslStream(inner)
    {
        private bool _hasReadSinceWrite;

        public SilenceLimit? Limit { get; set; }

        public override async ValueTask<int> ReadAsync(
            Memory<byte> buffer,
            CancellationToken cancellationToken = default
        )
        {
            try
            {
                if (Limit is not null && _hasReadSinceWrite)
                {
                    return await ReadWithinAsync(Limit, buffer, cancellationToken);
                }

                _hasReadSinceWrite = true;
                return await base.ReadAsync(buffer, cancellationToken);
            }
            catch (IOException e)
            {
                throw new ConnectionResetException(e.Message, e);
            }
        }

        public override ValueTask WriteAsync(ReadOnlyMemory<byte> buffer, CancellationToken cancellationToken = default)
        {
            _hasReadSinceWrite = false;
            return base.WriteAsync(buffer, cancellationToken);
        }

        private async ValueTask<int> ReadWithinAsync(
            SilenceLimit limit,
            Memory<byte> buffer,
            CancellationToken cancellationToken
        )
        {
            using TimeoutSource timeout = new(limit.Duration, limit.Time, cancellationToken);
            try
            {
                return await base.ReadAsync(buffer, timeout.Token);
            }
            catch (OperationCanceledException e)
            {
                // DotNext recognizes its own cancellation by the token in the exception.
                cancellationToken.ThrowIfCancellationRequested();
                throw new IOException("the peer has stopped sending in the middle of a request", e);
            }
        }
    }
}
