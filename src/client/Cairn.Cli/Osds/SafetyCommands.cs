using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Maps;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Osds;

/// <summary>Safety checks to run before stopping or destroying daemons. The exit code is 0 if it is safe and 1 if not.</summary>
internal static class SafetyCommands
{
    public static Command CreateOsdOkToStopCommand() => CreateOsdCheckCommand(
        "ok-to-stop",
        "Check whether OSDs can be stopped at the same time without making any PG inactive. If a host is specified, "
        + "any monitor on that host is also checked.",
        SafetyCheckKind.Stop);

    public static Command CreateOsdSafeToDestroyCommand() => CreateOsdCheckCommand(
        "safe-to-destroy", "Check whether OSDs can be destroyed without losing data that is still needed.", SafetyCheckKind.Destroy);

    public static Command CreateMonOkToStopCommand()
    {
        Argument<string[]> names = new("mon")
        {
            Description = "Monitors (a or mon.a), or the hosts that they run on.",
            Arity = ArgumentArity.OneOrMore,
        };
        return new Command("ok-to-stop", "Check whether monitors can be stopped at the same time without losing quorum.") { names }
            .WithAction((cli, ct) => RunCheckAsync(cli, new SafetyRequest
            {
                Monitors = { cli.Get(names).Select(n => n.StartsWith("mon.", StringComparison.Ordinal) ? n[4..] : n) },
            }, ct));
    }

    private static Command CreateOsdCheckCommand(string name, string description, SafetyCheckKind kind)
    {
        Argument<string[]> targets = new("osd")
        {
            Description = "OSDs (3 or osd.3), or CRUSH buckets such as hosts. Specifying a bucket selects all OSDs in that bucket.",
            Arity = ArgumentArity.OneOrMore,
        };
        return new Command(name, description) { targets }.WithAction((cli, ct) =>
        {
            SafetyRequest request = new() { Kind = kind };
            foreach (string text in cli.Get(targets))
            {
                if (ArgumentFactory.TryParseOsd(text, out OsdId osd))
                {
                    request.Osds.Add(osd.Value);
                }
                else
                {
                    request.Buckets.Add(text);
                }
            }

            return RunCheckAsync(cli, request, ct);
        });
    }

    private static async Task<int> RunCheckAsync(Invocation cli, SafetyRequest request, CancellationToken cancellationToken)
    {
        SafetyReply reply = await cli.Monitors.CallAsync((m, options) => m.AskSafetyAsync(request, options), cancellationToken);
        string? code = reply.Safe ? null : (ErrorCodes.FromNumber(reply.ErrorNumber) ?? ErrorCode.Refused).GetName();
        SafetyView view = new(reply.Safe, code, reply.Reason, [.. reply.Daemons], [.. reply.Detail]);
        cli.Show(view, output =>
            output.WriteLine(
                view.Safe ? $"safe to {(request.Kind == SafetyCheckKind.Destroy ? "destroy" : "stop")} {string.Join(", ", view.Daemons)}"
                    : $"not safe: {view.Reason}"));
        return view.Safe ? ExitCode.Success : ExitCode.Failed;
    }
}

internal sealed record SafetyView(bool Safe, string? Code, string Reason, IReadOnlyList<string> Daemons, IReadOnlyList<string> Detail);
