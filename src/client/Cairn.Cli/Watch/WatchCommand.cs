using System.CommandLine;
using System.Globalization;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Cli.Status;
using Cairn.Maps.Stats;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Grpc.Core;

namespace Cairn.Cli.Watch;

/// <summary>`cairn watch`: what happens, as it happens. Goes on with another monitor when the one it asked is gone.</summary>
internal static class WatchCommand
{
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(500);

    public static Command Create()
    {
        Option<uint> past = new("--past", "-n") { Description = "Begin with this many past events.", DefaultValueFactory = _ => 10 };
        return new Command("watch", "Shows the events of the cluster as they happen, until interrupted.")
        {
            past,
        }.Runs(async (cli, cancellationToken) =>
        {
            uint missed = cli.Get(past);
            ShownEvents shown = new();
            while (true)
            {
                shown.BeginAnew();
                try
                {
                    (_, AsyncServerStreamingCall<ClusterEvent> opened) = await cli.Monitors.OpenAsync(
                        (m, options) => m.Watch(new WatchRequest { Past = missed }, options), cancellationToken);
                    using AsyncServerStreamingCall<ClusterEvent> call = opened;
                    await foreach (ClusterEvent at in call.ResponseStream.ReadAllAsync(cancellationToken))
                    {
                        if (shown.Add(at))
                        {
                            Write(cli, at);
                        }
                    }
                }
                catch (Exception) when (cancellationToken.IsCancellationRequested)
                {
                    return;
                }
                catch (Exception e) when (e is MonitorException { Status: StatusCode.Unavailable }
                    or RpcException { StatusCode: StatusCode.Unavailable or StatusCode.Internal or StatusCode.Cancelled })
                {
                    cli.Error.WriteLine("cairn: lost the monitor, looking for another");
                }

                // What happened meanwhile is among the last hundred.
                missed = 100;
                await Task.Delay(Pause, cli.Time, cancellationToken);
            }
        });
    }

    private static void Write(Invocation cli, ClusterEvent at)
    {
        EventView view = new(
            at.UnixMs, at.Kind.ToString(), HealthView.Word(at.Severity), at.Message, at.Epoch, at.Osd < 0 ? null : at.Osd, at.Code);
        DateTime when = DateTimeOffset.FromUnixTimeMilliseconds(at.UnixMs).LocalDateTime;
        cli.Show(view, output => output.WriteLine(
            string.Create(CultureInfo.InvariantCulture, $"{when:yyyy-MM-dd HH:mm:ss.fff} {Mark(at.Severity)} {at.Message}")));
        cli.Output.Flush();
    }

    private static string Mark(HealthSeverity severity) => severity switch
    {
        HealthSeverity.HealthOk => "   ",
        HealthSeverity.HealthWarn => "WRN",
        _ => "ERR",
    };
}

internal sealed record EventView(long UnixMs, string Kind, string Severity, string Message, uint Epoch, int? Osd, string Code);
