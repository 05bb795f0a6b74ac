using Cairn.Client;
using Cairn.Messaging.Configuration;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Security;
using Grpc.Core;

namespace Cairn.Cli.Cluster;

/// <summary>
/// A command that waits for the monitors says soon whom it waits for, and waits on: who starts the missing ones in time need not repeat it.
/// </summary>
internal sealed class QuorumNotice(CairnConfig config, TextWriter error)
{
    private const int RoundsMax = 10;

    // With the time for an answer it is said within three seconds.
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan AnswerPatience = TimeSpan.FromSeconds(1);

    private string? _missing;

    /// <summary>Who is there; for monitors that have no leader to tell of them all.</summary>
    public async Task<QuorumPresence> AskAsync(CancellationToken cancellationToken)
    {
        using EntityIdentity identity = EntityIdentity.Load(config.TlsDirectory, config.Entity);
        return await QuorumInquiry.AskAsync(config.MonitorHosts, identity, AnswerPatience, cancellationToken);
    }

    /// <summary>Awaits what the monitors have been asked for.</summary>
    public async Task<T> WatchAsync<T>(Task<T> answer)
    {
        using CancellationTokenSource answered = new();
        Task notice = TellAsync(answered.Token);
        try
        {
            T result = await answer;
            _missing = null; // Should it happen again, it is said again.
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

    /// <summary>A program that is still starting on a busy machine misses its own time limit. That says nothing of the monitors.</summary>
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
            await Task.Delay(Patience, answered);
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
