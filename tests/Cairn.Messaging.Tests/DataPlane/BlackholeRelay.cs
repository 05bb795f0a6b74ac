using System.Net;
using System.Net.Sockets;
using System.Runtime.InteropServices;
using Cairn.Configuration;

namespace Cairn.Messaging.Tests.DataPlane;

/// <summary>
/// Relays traffic between two ends and can simulate a power failure, after which no packet is accepted or answered and
/// no FIN or RST is sent. A socket filter makes the kernel drop incoming packets, which requires no privileges.
/// </summary>
internal sealed class BlackholeRelay : IDisposable
{
    private readonly Socket _listener = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
    private readonly Socket _upstream = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
    private readonly TaskCompletionSource<Socket> _accepted = new(TaskCreationOptions.RunContinuationsAsynchronously);

    public BlackholeRelay(HostPort target)
    {
        _listener.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        _listener.Listen(1);
        Address = HostPort.From((IPEndPoint)_listener.LocalEndPoint!);
        _ = RunAsync(target);
    }

    public HostPort Address { get; }

    public async Task StartDroppingAsync()
    {
        DropAll(await _accepted.Task);
        DropAll(_upstream);
    }

    public void Dispose()
    {
        _listener.Dispose();
        _upstream.Dispose();
        if (_accepted.Task.IsCompletedSuccessfully)
        {
            _accepted.Task.Result.Dispose();
        }
    }

    private static unsafe void DropAll(Socket socket)
    {
        const int SocketLevel = 1;
        const int AttachFilter = 26;
        // "BPF_RET | BPF_K, 0" drops every packet.
        ulong instruction = 0x06;
        var program = new FilterProgram { Length = 1, Instructions = &instruction };
        try
        {
            socket.SetRawSocketOption(
                SocketLevel,
                AttachFilter,
                MemoryMarshal.AsBytes(new ReadOnlySpan<FilterProgram>(in program))
            );
        }
        catch (SocketException e)
            when (e.SocketErrorCode == SocketError.AccessDenied && !Environment.IsPrivilegedProcess)
        {
            Assert.Skip("this kernel allows only root to attach a filter to a TCP socket");
        }
    }

    private async Task RunAsync(HostPort target)
    {
        try
        {
            Socket socket = await _listener.AcceptAsync();
            await _upstream.ConnectAsync(IPAddress.Loopback, target.Port);
            _accepted.SetResult(socket);
            await Task.WhenAll(ForwardAsync(socket, _upstream), ForwardAsync(_upstream, socket));
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            // The test has ended.
        }
    }

    private static async Task ForwardAsync(Socket from, Socket to)
    {
        byte[] buffer = new byte[64 << 10];
        while (true)
        {
            int count = await from.ReceiveAsync(buffer);
            if (count == 0)
            {
                return;
            }

            for (int sent = 0; sent < count; )
            {
                sent += await to.SendAsync(buffer.AsMemory(sent, count - sent));
            }
        }
    }

    /// <summary>The kernel's <c>struct sock_fprog</c>.</summary>
    [StructLayout(LayoutKind.Sequential)]
    private unsafe struct FilterProgram
    {
        public ushort Length;
        public ulong* Instructions;
    }
}
