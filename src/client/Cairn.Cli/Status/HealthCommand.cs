using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Messaging.Wire;
using Commands = Cairn.Maps.Commands;

namespace Cairn.Cli.Status;

/// <summary>`cairn health [detail]`, and the commands that mute individual health checks.</summary>
internal static class HealthCommand
{
    public static Command Create() => new Command("health", "Show the cluster's health and any failed health checks.")
    {
        new Command("detail", "Show health checks in detail, including every affected OSD and PG.").WithAction(
            (cli, ct) => ShowAsync(cli, withDetail: true, ct)),
        CreateMuteCommand(),
        CreateUnmuteCommand(),
    }.WithAction((cli, ct) => ShowAsync(cli, withDetail: false, ct));

    private static async Task ShowAsync(Invocation cli, bool withDetail, CancellationToken cancellationToken)
    {
        HealthRequest request = new() { Detail = withDetail, CertificateExpiryUnixMs = cli.Monitors.CertificateExpiryUnixMs };
        HealthView view = HealthView.From(await cli.Monitors.CallAsync((m, options) => m.HealthAsync(request, options), cancellationToken));
        cli.Show(view, output => view.Write(output, withDetail));
    }

    private static Command CreateMuteCommand()
    {
        Argument<string> code = new("code") { Description = "Health check code, such as OSD_DOWN or PG_DEGRADED." };
        Option<TimeSpan> duration = ArgumentFactory.CreateDurationOption(
            "--ttl", "Duration of the mute, such as 10m or 2h. Default: no time limit.");
        Option<bool> sticky = new("--sticky") { Description = "Keep the check muted even if the condition worsens, or clears and recurs." };
        return new Command("mute", "Mute a health check, so that it does not affect the cluster's health status.") { code, duration,
            sticky }.WithAction(async (cli, ct) =>
        {
            Commands.HealthMute mute =
                new() { Code = cli.Get(code), DurationMs = (ulong)cli.Get(duration).TotalMilliseconds, Sticky = cli.Get(sticky) };
            await cli.ExecuteCommandAsync(new Commands.Command { HealthMute = mute }, ct);
        });
    }

    private static Command CreateUnmuteCommand()
    {
        Argument<string> code = new("code") { Description = "Health check code." };
        return new Command("unmute", "Unmute a health check.") { code }.WithAction((cli, ct) =>
            cli.ExecuteCommandAsync(new Commands.Command { HealthUnmute = new Commands.HealthUnmute { Code = cli.Get(code) } }, ct));
    }
}
