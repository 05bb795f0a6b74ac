using System.IO.Pipelines;
using System.Net.Security;
using System.Net.Sockets;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Http.Features;

namespace Cairn.Monitor.Raft;

/// <summary>A TLS connection between two Raft ports, in the form that DotNext expects.</summary>
internal sealed class RaftConnection : ConnectionContext, IDuplexPipe, IDisposable
{
    /// <summary>DotNext sizes its frames by the writer's buffer. Its own TCP transport uses this size.</summary>
    private const int FrameBytes = 512;

    /// <param name="socket">A connected socket, which this object disposes.</param>
    public RaftConnection(Socket socket)
    {
        socket.NoDelay = true;
        RemoteEndPoint = socket.RemoteEndPoint;
        Tls = new ResetReportingStream(new NetworkStream(socket, ownsSocket: true));
        Input = PipeReader.Create(Tls);
        Output = PipeWriter.Create(Tls, new StreamPipeWriterOptions(minimumBufferSize: FrameBytes));
        Transport = this;
    }

    public SslStream Tls { get; }

    public PipeReader Input { get; }

    public PipeWriter Output { get; }

    public override IDuplexPipe Transport { get; set; }

    public override string ConnectionId { get; set; } = "";

    public override IFeatureCollection Features { get; } = new FeatureCollection();

    public override IDictionary<object, object?> Items { get; set; } = new Dictionary<object, object?>();

    public override void Abort(ConnectionAbortedException abortReason) => Dispose();

    public void Dispose() => Tls.Dispose();

    public override ValueTask DisposeAsync()
    {
        Dispose();
        return base.DisposeAsync();
    }

    /// <summary>Reports a broken connection with the exception that DotNext does not log as an error.</summary>
    private sealed class ResetReportingStream(Stream inner) : SslStream(inner)
    {
        public override async ValueTask<int> ReadAsync(
            Memory<byte> buffer,
            CancellationToken cancellationToken = default
        )
        {
            try
            {
                return await base.ReadAsync(buffer, cancellationToken);
            }
            catch (IOException e)
            {
                throw new ConnectionResetException(e.Message, e);
            }
        }
    }
}
