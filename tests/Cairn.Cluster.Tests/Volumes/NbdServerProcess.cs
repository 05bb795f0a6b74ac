using System.Diagnostics;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests.Volumes;

/// <summary>
/// A <c>cairn-nbd</c> process whose log is stored next to its socket. Disposing it kills it, as in a crash.
/// </summary>
public sealed class NbdServerProcess : IAsyncDisposable
{
    private readonly StreamWriter _log;

    private NbdServerProcess(string conf, string socket, string[] options)
    {
        Socket = socket;
        _log = new StreamWriter(Path.ChangeExtension(socket, ".log"), append: true) { AutoFlush = true };
        Process = Process.Start(
            new ProcessStartInfo(CairnExecutable.GetPath("cairn-nbd"), ["--conf", conf, "--socket", socket, .. options])
            {
                RedirectStandardError = true,
            }
        )!;
        Process.ErrorDataReceived += (_, line) => _log.WriteLine(line.Data);
        Process.BeginErrorReadLine();
    }

    public string Socket { get; }

    public Process Process { get; }

    public static async Task<NbdServerProcess> StartAsync(string conf, string socket, params string[] options)
    {
        NbdServerProcess server = new(conf, socket, options);
        await VolumeCluster.WaitForSocketAsync(socket);
        return server;
    }

    public async ValueTask DisposeAsync()
    {
        Process.Kill();
        await Process.WaitForExitAsync();
        Process.Dispose();
        await _log.DisposeAsync();
    }
}
