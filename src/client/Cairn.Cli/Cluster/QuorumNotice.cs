using Cairn.Client;
using Cairn.Configuration;
using Cairn.Hosting;
using Cairn.Messaging.ControlPlane;
using Cairn.Security;
using Grpc.Core;

namespace Cairn.Cli.Cluster;

/// <summary>
/// When a command has to wait for the monitors, this soon says which are missing, and keeps waiting. A user who starts them in time need
/// not repeat the command.
/// </summary>
internal sealed class QuorumNotice(CairnConfig config, TextWriter error, TimeProvider time)
{
    private const int RoundsMax = 10;

    // Together with the time for an answer, the notice appears within three seconds.
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan AnswerPatience = TimeSpan.FromSeconds(1);

    private string? _missing;

    /// <summary>Asks each monitor directly, for when there is no leader to report on all of them.</summary>
    public async Task<QuorumPresence> AskAsync(CancellationToken cancellationToken)
    {
        using EntityIdentity identity = EntityIdentity.Load(config.TlsDirectory, config.Entity, time: time);
        return await QuorumInquiry.AskAsync(config.MonitorHosts, identity, AnswerPatience, cancellationToken);
    }

    /// <summary>Awaits the monitors' answer, and prints the notice if it takes long.</summary>
    public async Task<T> WatchAsync<T>(Task<T> answer)
    {
        using CancellationTokenSource answered = new();
        Task notice = TellAsync(answered.Token);
        try
        {
            T result = await answer;
            _missing = null; // If it happens again, the notice is printed again.
            return result;
        }
        catch (MonitorException e) when (e.Status == StatusCode.Unavailable && _missing is not null)
        {
            throw new MonitorException(e.Status, _missing, e);
        }
        catch (CairnException e) when (e.Status == CairnStatus.Unreachable && _missing is not null)
        {
            throw new CairnException(e.Status, _missing, e);
        }
        finally
        {
            await answered.CancelAsync();
            await notice;
        }
    }

    /// <summary>
    /// Asks again if this process was busy. While it starts on a loaded machine it can miss its own time limit, which says nothing about
    /// the monitors.
    /// </summary>
    private async Task<QuorumPresence> AskUntilSureAsync(CancellationToken answered)
    {
        for (int round = 1; ; round++)
        {
            TimeSpan before = Environment.CpuUsage.TotalTime;
            QuorumPresence presence = await AskAsync(answered);
            answered.ThrowIfCancellationRequested();
            bool wasBusy = Environment.CpuUsage.TotalTime - before > AnswerPatience / 8;
            if (!wasBusy || round == RoundsMax || presence.Monitors.All(static m => m.Answers || m.Problem.Length > 0))
            {
                return presence;
            }
        }
    }

    private async Task TellAsync(CancellationToken answered)
    {
        try
        {
            await Task.Delay(Patience, time, answered);
            if (_missing is null && (await AskUntilSureAsync(answered)).WhyNone() is { } missing)
            {
                _missing = missing;
                await error.WriteLineAsync($"cairn: {missing}; waiting".AsMemory(), answered);
            }
        }
        catch (OperationCanceledException)
        {
            // The answer came.
        }
    }
}
