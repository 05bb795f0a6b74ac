using Cairn.Backups.Stores;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Backups;

/// <summary>The target as one command sees it. Its requests take simulated time, and overtake each other.</summary>
internal sealed class TargetConnection(
    SimCluster simCluster,
    SeededRandom random,
    HostileTarget target,
    ClientProcess process
) : IBackupStore
{
    private const long LatencyMinUs = 1000;
    private const long LatencyMaxUs = 4000;
    private const long StallMaxUs = 200_000;
    private const double StallShare = 0.02;

    private int _requests;

    /// <summary>The number of the request at whose arrival the process is killed, or 0.</summary>
    public int FatalRequest { get; init; }

    /// <summary>Receives the path of each file that the command has deleted.</summary>
    public Action<string> OnDeleted { get; set; } = static _ => { };

    public Task<byte[]?> ReadAsync(string path, CancellationToken token) =>
        SendAsync("read", path, () => target.Read(path));

    public Task<List<string>> ListAsync(string path, CancellationToken token) =>
        SendAsync("list", path, () => target.List(path));

    public Task WriteAsync(string path, ArraySegment<byte> content, CancellationToken token)
    {
        return SendAsync("write", path, Write);

        string Write()
        {
            target.Write(path, [.. content]);
            return "done";
        }
    }

    public Task DeleteAsync(string path, CancellationToken token)
    {
        return SendAsync("delete", path, Delete);

        string Delete()
        {
            target.Delete(path);
            OnDeleted(path);
            return "done";
        }
    }

    public void Dispose() { }

    private static string Describe(object? result) =>
        result switch
        {
            null => "missing",
            byte[] => "found",
            List<string> names => string.Join(' ', names),
            _ => $"{result}",
        };

    private async Task<T> SendAsync<T>(string verb, string path, Func<T> request)
    {
        long latencyMaxUs = random.NextBool(StallShare) ? StallMaxUs : LatencyMaxUs;
        await process.DelayAsync(random.NextInRange(LatencyMinUs, latencyMaxUs));

        _requests++;
        if (_requests == FatalRequest)
        {
            simCluster.Trace($"client.{process.Number}: killed");
            process.Kill();

            // The present callback continues up to its next wait, which never ends.
            await new TaskCompletionSource().Task;
        }

        T result = target.Execute(request);
        if (simCluster.Log.IsEnabled)
        {
            simCluster.Trace($"client.{process.Number}: target {verb} {path}: {Describe(result)}");
        }

        return result;
    }
}
