using System.CommandLine;
using System.Globalization;
using Cairn.Cli.Shell;
using Cairn.Client;
using Cairn.Common;

namespace Cairn.Cli.Objects;

/// <summary>`cairn ls`: lists the objects in a pool. They are listed PG by PG, so the output is unsorted.</summary>
internal static class ListCommand
{
    private const int StatsInFlight = 64;

    public static Command Create()
    {
        Option<bool> detail = new("--long", "-l") { Description = "Show the mode, size and modification time." };
        Option<bool> all = new("--all")
        {
            Description = "List objects in all namespaces as NAMESPACE<tab>NAME, including the underlying objects of striped objects.",
        };
        Command command =
            new("ls", "List the objects in a pool.") { detail, all, ObjectOptions.Pool, ObjectOptions.Namespace, ObjectOptions.Prefix };
        return command.WithAction((cli, cancellationToken) => ObjectOptions.WithPoolAsync(
            cli,
            async pool =>
            {
                string prefix = cli.Get(ObjectOptions.Prefix)!;
                List<ObjectView> shown = [];
                // Names are printed in the form that the other commands accept. A tab within a name is escaped.
                string FormatName(ObjectView view) =>
                    (cli.Get(all) ? PrintableText.Sanitize(view.Namespace) + "\t" : "") + PrintableText.Sanitize(view.Name);
                IAsyncEnumerable<ListedObject> found =
                    (cli.Get(all) ? pool.ListAllObjectsAsync(cancellationToken) : pool.ListObjectsAsync(cancellationToken))
                    .Where(o => o.Name.StartsWith(prefix, StringComparison.Ordinal));
                // Each stat is a round trip to the object's primary, so they are pipelined.
                IAsyncEnumerable<ObjectView?> views = found.SelectPipelinedAsync(
                    StatsInFlight,
                    o => cli.Get(detail) ? StatAsync(pool.WithNamespace(o.Namespace), o, cancellationToken)
                        : Task.FromResult<ObjectView?>(ObjectView.From(o)));
                await foreach (ObjectView? view in views)
                {
                    if (view is not null && cli.IsJson)
                    {
                        shown.Add(view);
                    }
                    else if (view is not null)
                    {
                        cli.Output.WriteLine(cli.Get(detail) ? FormatLine(view, FormatName(view)) : FormatName(view));
                    }
                }

                if (cli.IsJson)
                {
                    cli.ShowJson<IReadOnlyList<ObjectView>>(shown);
                }
            },
            cancellationToken));
    }

    /// <returns>Null if the object was removed in the meantime.</returns>
    private static async Task<ObjectView?> StatAsync(PoolContext pool, ListedObject found, CancellationToken cancellationToken)
    {
        try
        {
            return ObjectView.From(found, await new StripedObject(pool, found.Name).StatAsync(cancellationToken));
        }
        catch (ObjectNotFoundException)
        {
            return null;
        }
    }

    private static string FormatLine(ObjectView view, string name) => string.Create(
        CultureInfo.InvariantCulture,
        $"{view.Mode ?? "-",6}  {view.Size,14}  {UnitFormatter.FormatTimestamp(view.ModifiedUnixMs ?? 0)}  {name}");
}
