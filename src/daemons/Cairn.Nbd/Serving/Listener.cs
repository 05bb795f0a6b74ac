using System.Net.Sockets;

namespace Cairn.Nbd.Serving;

/// <summary>A socket on which the server accepts NBD clients.</summary>
internal sealed class Listener(Socket socket)
{
    public Socket Socket => socket;

    /// <summary>The <see cref="EndpointId"/>. It is computed at once, while the server can still resolve the path.</summary>
    public string Endpoint { get; } = EndpointId.OfListener(socket.LocalEndPoint!);
}
