using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Maps;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Osds;

/// <summary>Questions before something is switched off. Exit code 0 is yes, 1 is no.</summary>
internal static class SafetyCommands
{
    public static Command OsdOkToStop() => Osds(
        "ok-to-stop",
        "Says whether OSDs may stop, all of them at once, with every PG still serving. Of a host also its monitor.",
        SafetyQuestion.Stop);

    public static Command OsdSafeToDestroy() => Osds(
        "safe-to-destroy", "Says whether the data of OSDs may be given up: nothing needs it.", SafetyQuestion.Destroy);

    public static Command MonOkToStop()
    {
        Argument<string[]> names = new("mon")
        {
            Description = "Monitors (a or mon.a), or hosts that they run on.",
            Arity = ArgumentArity.OneOrMore,
        };
        return new Command("ok-to-stop", "Says whether monitors may stop, all of them at once, with a quorum left.") { names }
            .Runs((cli, ct) => AskAsync(cli, new SafetyRequest
            {
                Monitors = { cli.Get(names).Select(n => n.StartsWith("mon.", StringComparison.Ordinal) ? n[4..] : n) },
            }, ct));
    }

    private static Command Osds(string name, string description, SafetyQuestion question)
    {
        Argument<string[]> osds = new("osd")
        {
            Description = "OSDs (3 or osd.3), or hosts and other buckets of the CRUSH map.", Arity = ArgumentArity.OneOrMore,
        };
        return new Command(name, description) { osds }.Runs((cli, ct) =>
        {
            SafetyRequest request = new() { Question = question };
            foreach (string text in cli.Get(osds))
            {
                if (Arguments.TryParseOsd(text, out OsdId osd))
                {
                    request.Osds.Add(osd.Value);
                }
                else
                {
                    request.Buckets.Add(text);
                }
            }

            return AskAsync(cli, request, ct);
        });
    }

    private static async Task<int> AskAsync(Invocation cli, SafetyRequest request, CancellationToken cancellationToken)
    {
        SafetyReply reply = await cli.Monitors.CallAsync((m, options) => m.AskSafetyAsync(request, options), cancellationToken);
        string? code = reply.Safe ? null : (ErrorCodes.FromNumber(reply.ErrorNumber) ?? ErrorCode.Refused).Name();
        SafetyView view = new(reply.Safe, code, reply.Reason, [.. reply.Daemons], [.. reply.Detail]);
        cli.Show(view, output => output.WriteLine(view.Safe ? $"yes: {string.Join(", ", view.Daemons)}" : $"no: {view.Reason}"));
        return view.Safe ? ExitCode.Done : ExitCode.Failed;
    }
}

internal sealed record SafetyView(bool Safe, string? Code, string Reason, IReadOnlyList<string> Daemons, IReadOnlyList<string> Detail);
