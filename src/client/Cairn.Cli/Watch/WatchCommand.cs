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

/// <summary>`cairn watch`: streams cluster events. Fails over to another monitor if the connection is lost.</summary>
internal static class WatchCommand
{
    private static readonly TimeSpan ReconnectDelay = TimeSpan.FromMilliseconds(500);

    public static Command Create()
    {
        Option<uint> last = new("--last", "-n")
            { Description = "Number of recent events to show before streaming new ones.", DefaultValueFactory = _ => 10 };
        return new Command("watch", "Show cluster events as they happen, until interrupted.")
        {
            last,
        }.WithAction(async (cli, cancellationToken) =>
        {
            uint missed = cli.Get(last);
            EventDeduplicator shown = new();
            while (true)
            {
                shown.StartNewStream();
                try
                {
                    (_, AsyncServerStreamingCall<ClusterEvent> opened) = await cli.Monitors.OpenStreamAsync(
                        (m, options) => m.Watch(new WatchRequest { ReplayCount = missed }, options), cancellationToken);
                    using AsyncServerStreamingCall<ClusterEvent> call = opened;
                    await foreach (ClusterEvent clusterEvent in call.ResponseStream.ReadAllAsync(cancellationToken))
                    {
                        if (shown.TryAdd(clusterEvent))
                        {
                            Write(cli, clusterEvent);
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
                    cli.Error.WriteLine("cairn: lost the connection to the monitor; trying another monitor");
                }

                // Any events missed in the meantime are among the last hundred.
                missed = 100;
                await Task.Delay(ReconnectDelay, cli.Time, cancellationToken);
            }
        });
    }

    private static void Write(Invocation cli, ClusterEvent clusterEvent)
    {
        EventView view = new(
            clusterEvent.UnixMs, clusterEvent.Kind.ToString(), HealthView.FormatSeverity(clusterEvent.Severity), clusterEvent.Message,
            clusterEvent.Epoch, clusterEvent.Osd < 0 ? null : clusterEvent.Osd, clusterEvent.Code);
        DateTime when = DateTimeOffset.FromUnixTimeMilliseconds(clusterEvent.UnixMs).LocalDateTime;
        cli.Show(view, output => output.WriteLine(
            string.Create(CultureInfo.InvariantCulture,
                $"{when:yyyy-MM-dd HH:mm:ss.fff} {FormatSeverity(clusterEvent.Severity)} {clusterEvent.Message}")));
        cli.Output.Flush();
    }

    private static string FormatSeverity(HealthSeverity severity) => severity switch
    {
        HealthSeverity.HealthOk => "   ",
        HealthSeverity.HealthWarn => "WRN",
        _ => "ERR",
    };
}

internal sealed record EventView(long UnixMs, string Kind, string Severity, string Message, uint Epoch, int? Osd, string Code);
