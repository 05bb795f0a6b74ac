using System.Net.Sockets;
using Cairn.Nbd.Serving;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Nbd.Tests.Serving;

public sealed class ReconnectRegistryTests : IDisposable
{
    private readonly ExportBinding _binding = new(
        ClientProcess.Identify(Environment.ProcessId)!.Value,
        "a b\n/é",
        1,
        "id",
        2,
        3
    );

    private readonly DirectoryInfo _directory = Directory.CreateTempSubdirectory("cairn-");

    public void Dispose() => _directory.Delete(recursive: true);

    [Fact]
    public void Only_a_connection_that_the_server_has_ended_is_resumed()
    {
        ReconnectRegistry server = StartServer();
        server.Add(_binding);
        Assert.Null(Find(server));
        Assert.Equal(_binding, Find(StartServer()));

        server.Remove(_binding, mayReconnect: true);
        Assert.Equal((_binding, _binding), (Find(server), Find(StartServer())));

        server.Add(_binding);
        server.Remove(_binding, mayReconnect: false);
        Assert.Null(Find(server));
        Assert.Empty(_directory.GetFiles());
    }

    [Fact]
    public void A_process_that_has_exited_is_forgotten()
    {
        ExportBinding earlier = _binding with { Process = _binding.Process with { StartTime = TimeSpan.Zero } };
        ReconnectRegistry server = StartServer();
        server.Add(earlier);
        server.Remove(earlier, mayReconnect: true);
        Assert.Empty(_directory.GetFiles());
    }

    [Fact]
    public void A_displaced_client_remains_displaced_when_it_reconnects_to_the_next_server()
    {
        ReconnectRegistry server = StartServer();
        ExportBinding again = _binding with { };
        server.Add(_binding);
        server.AdvanceRole(_binding, ClientRole.Displaced);
        server.AdvanceRole(_binding, ClientRole.Writer);
        ReconnectRegistry next = StartServer();
        next.Add(again);
        Assert.Equal(ClientRole.Displaced, again.Role);

        ExportBinding second = _binding with { Role = ClientRole.Unknown };
        next.Add(second);
        Assert.Equal(ClientRole.Displaced, second.Role);
    }

    [Fact]
    public void A_client_uses_its_volume_until_it_closes_the_socket_of_the_lost_connection()
    {
        using Socket listener = ListenerSocketFactory.ListenUnix(Path.Combine(_directory.FullName, "socket"));
        using Socket client = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        client.Connect(listener.LocalEndPoint!);
        ExportBinding binding;
        using (Socket accepted = listener.Accept())
        {
            StartServer().Add(binding = _binding with { Socket = UnixSocketDiagnostics.FindPeer(accepted.SafeHandle) });
        }

        StartServer().Add(_binding); // Another connection of the same process.
        Assert.True(StartServer().IsInUse(binding));
        client.Dispose();

        // A kernel without unix_diag shows only that the process is running.
        Assert.Equal(binding.Socket == 0, StartServer().IsInUse(binding));
    }

    /// <summary>The monitors know the clients' lock, and any takeover of it, only under the old identifier.</summary>
    [Fact]
    public void A_server_keeps_the_endpoint_ID_of_running_clients_only_on_the_socket_that_it_names()
    {
        string alias = Directory
            .CreateSymbolicLink(Path.Combine(_directory.FullName, "alias"), _directory.FullName)
            .FullName;
        string previous = $"old-name machine  {Path.Combine(_directory.FullName, "first")}";
        foreach (string name in (string[])["first", "second"])
        {
            new ReconnectRegistry(Path.Combine(_directory.FullName, name), previous, NullLogger.Instance).Add(_binding);
            using Socket listener = ListenerSocketFactory.ListenUnix(Path.Combine(alias, name));
            Assert.Equal(name == "first", ListenerSocketFactory.GetEndpointId([listener]) == previous);
        }
    }

    private ExportBinding? Find(ReconnectRegistry server) => server.FindInterrupted(_binding.Process, _binding.Name);

    private ReconnectRegistry StartServer() =>
        new(Path.Combine(_directory.FullName, "socket"), "here", NullLogger.Instance);
}
