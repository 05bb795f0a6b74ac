using Cairn.Admin.Config;
using Cairn.Admin.Osds;
using Cairn.Admin.Pools;

namespace Cairn.Cli.Shell;

/// <summary>`cairn complete`: called by the shell completion scripts when the user presses Tab.</summary>
internal static class CompleteCommand
{
    public static Command Create(Func<RootCommand> root)
    {
        Command complete = Define(
            "complete",
            "List the possible completions of a command line.",
            Text("line", "Command line up to the cursor."),
            Duration("--timeout", "Time to wait for the cluster. Default: 2s.", "2s"),
            async (cli, line, timeout) =>
                await cli.Show(
                    (IReadOnlyList<string>)
                        [.. GetCompletions(root(), line), .. await GetNamesAsync(root(), line, timeout, cli.Token)],
                    static words => words
                )
        );
        complete.Hidden = true;
        return complete;
    }

    /// <summary>
    /// Lists matching commands and values. Options are listed only after the user has started typing one.
    /// </summary>
    internal static IEnumerable<string> GetCompletions(RootCommand root, string line)
    {
        if (Split(line) is not (var before, var word))
        {
            return [];
        }

        string typed = before + (word == "--" ? "-" : word); // A bare "--" would be parsed as the end of the options.
        return root.Parse(typed)
            .GetCompletions(typed.Length)
            .Select(static c => c.Label)
            .Distinct()
            .Where(c => c.StartsWith(word, StringComparison.Ordinal) && (c[0] is '-' or '/') == word.StartsWith('-'));
    }

    /// <summary>
    /// Lists the names that the parameter at the cursor accepts, or nothing if the cluster does not respond promptly.
    /// </summary>
    internal static async Task<IEnumerable<string>> GetNamesAsync(
        RootCommand root,
        string line,
        TimeSpan timeout,
        CancellationToken cancellationToken
    )
    {
        if (Split(line) is not (var before, var word) || word.StartsWith('-'))
        {
            return [];
        }

        ParseResult parsed = root.Parse(before);
        Command command = parsed.CommandResult.Command;
        string last = parsed.Tokens.Count > 0 ? parsed.Tokens[^1].Value : "";
        Symbol? target = command.Options.FirstOrDefault(o =>
            o.Arity.MinimumNumberOfValues > 0 && (o.Name == last || o.Aliases.Contains(last))
        )
            ?? (Symbol?)
                command.Arguments.FirstOrDefault(a =>
                    (parsed.GetResult(a)?.Tokens.Count ?? 0) < a.Arity.MaximumNumberOfValues
                );
        using CancellationTokenSource timer = new(timeout, TimeProvider.System);
        using CancellationTokenRegistration interrupt = cancellationToken.Register(timer.Cancel);
        parsed.InvocationConfiguration.Error = TextWriter.Null;
        try
        {
            await using Invocation cli = new(parsed, timer.Token);
            return (await ListNamesAsync(cli, target?.Name.TrimStart('-'), word)).Where(n =>
                n.StartsWith(word, StringComparison.Ordinal)
            );
        }
        catch (Exception e) when (e is IOException or OperationCanceledException or InvalidOperationException)
        {
            return [];
        }
    }

    private static async Task<IEnumerable<string>> ListNamesAsync(Invocation cli, string? parameter, string word) =>
        parameter switch
        {
            "pool" => (await cli.Admin.Pools.ListAsync(cli.Token)).Select(static p => p.Name),
            "volume" or "snapshot" => (
                await cli.Admin.Volumes.ListAsync(word.Split('/') is [var pool, _] ? pool : null, cli.Token)
            ).Select(static v => $"{v.Volume}"),
            "host" => (await cli.Admin.Hosts.ListAsync(cli.Token)).Select(static h => h.Host),
            "osd" or "item" or "bucket" => (await cli.Admin.Osds.GetTreeAsync(cli.Token)).Select(static row =>
                row.Name
            ),
            "mon" => (await cli.Admin.Monitors.GetQuorumAsync(cli.Token)).Monitors.Select(static m => m.Name),
            "entity" or "client" => (await cli.Admin.Auth.ListClientsAsync(cli.Token)).Select(static c => c.Entity),
            "code" => (await cli.Admin.Cluster.GetHealthAsync(detail: false, cli.Token)).Checks.Select(static c =>
                c.Code
            ),
            "option" => ConfigAdmin.Describe().Select(static o => o.Name),
            "setting" => PoolAdmin.SettingNames,
            "flag" => OsdManager.FlagNames,
            _ => [],
        };

    /// <returns>
    /// The arguments before the cursor's word, and that word. Null if the cursor is still in the program's name.
    /// </returns>
    private static (string Before, string Word)? Split(string line) =>
        line.IndexOf(' ') is >= 0 and var first
            ? (line[(first + 1)..(line.LastIndexOf(' ') + 1)], line[(line.LastIndexOf(' ') + 1)..])
            : null;
}
