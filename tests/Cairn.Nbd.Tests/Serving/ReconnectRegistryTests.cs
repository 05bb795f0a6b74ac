using Cairn.Nbd.Serving;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Nbd.Tests.Serving;

public sealed class ReconnectRegistryTests : IDisposable
{
    private static readonly ExportBinding Binding = new(ClientProcess.Identify(Environment.ProcessId)!.Value, "a b\n/é", 1, "id", 2, 3);

    private readonly DirectoryInfo _directory = Directory.CreateTempSubdirectory("cairn-");

    public void Dispose() => _directory.Delete(recursive: true);

    [Fact]
    public void Only_a_connection_that_the_server_has_ended_is_resumed()
    {
        ReconnectRegistry server = StartServer();
        server.Add(Binding);
        Assert.Null(Find(server));
        Assert.Equal(Binding, Find(StartServer()));

        server.Remove(Binding, mayReconnect: true);
        Assert.Equal((Binding, Binding), (Find(server), Find(StartServer())));

        server.Add(Binding);
        server.Remove(Binding, mayReconnect: false);
        Assert.Null(Find(server));
        Assert.Empty(_directory.GetFiles());
    }

    [Fact]
    public void A_process_that_has_exited_is_forgotten()
    {
        ExportBinding earlier = Binding with { Process = Binding.Process with { StartTime = TimeSpan.Zero } };
        ReconnectRegistry server = StartServer();
        server.Add(earlier);
        server.Remove(earlier, mayReconnect: true);
        Assert.Empty(_directory.GetFiles());
    }

    private static ExportBinding? Find(ReconnectRegistry server) => server.FindInterrupted(Binding.Process, Binding.Name);

    private ReconnectRegistry StartServer() => new(Path.Combine(_directory.FullName, "socket"), NullLogger.Instance);
}
