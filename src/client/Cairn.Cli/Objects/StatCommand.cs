using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Client;

namespace Cairn.Cli.Objects;

/// <summary>`cairn stat`.</summary>
internal static class StatCommand
{
    public static Command Create()
    {
        Argument<string> name = new("name") { Description = "Object name." };
        return new Command("stat", "Show an object's size, modification time and attributes.")
        {
            name, ObjectOptions.Pool, ObjectOptions.Namespace,
        }.WithAction((cli, cancellationToken) =>
            ObjectOptions.WithPoolAsync(
                cli,
                async pool =>
                {
                    ObjectView view = ObjectView.From(
                        cli.Get(name), pool.Namespace, await new StripedObject(pool, cli.Get(name)).StatAsync(cancellationToken));
                    cli.Show(view, output =>
                    {
                        string location = view.Namespace.Length == 0 ? pool.PoolName : $"{pool.PoolName}, namespace {view.Namespace}";
                        output.WriteLine($"{view.Name} in pool {location}");
                        output.WriteLine(
                            $"  size     {view.Size} bytes{(view.Objects > 1 ? $", striped over {view.Objects} objects" : "")}");
                        output.WriteLine($"  modified {UnitFormatter.FormatTimestamp(view.ModifiedUnixMs ?? 0)}");
                        output.WriteLine($"  version  {view.Version}");
                        if (view.Xattrs is { Length: > 0 })
                        {
                            output.WriteLine(
                                $"  xattrs   {string.Join(' ', view.Xattrs)}{(view.Mode is null ? "" : $" (file mode {view.Mode})")}");
                        }
                    });
                },
                cancellationToken));
    }
}
