using System.Collections.Concurrent;
using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Client;

namespace Cairn.Cli.Objects;

/// <summary>`cairn rm`: removes objects by name or by prefix.</summary>
internal static class RemoveCommand
{
    public static Command Create()
    {
        Argument<string[]> names = new("name") { Description = "Object names.", Arity = ArgumentArity.ZeroOrMore };
        Option<bool> recursive = new("--recursive", "-r") { Description = "Remove all objects whose names start with --prefix." };
        Command command = new("rm", "Remove objects.")
        {
            names, recursive, ObjectOptions.Pool, ObjectOptions.Namespace, ObjectOptions.Prefix, ObjectOptions.InFlight,
        };
        return command.WithAction((cli, cancellationToken) =>
        {
            string prefix = cli.Get(ObjectOptions.Prefix)!;
            bool isTree = cli.Get(recursive);
            if (isTree ? prefix.Length == 0 || cli.Get(names).Length > 0 : cli.Get(names).Length == 0)
            {
                throw new CliException(ErrorCode.Usage, "specify one or more object names, or use -r with a nonempty --prefix");
            }

            return ObjectOptions.WithPoolAsync(
                cli,
                async pool =>
                {
                    IAsyncEnumerable<string> targets = isTree ? ListByPrefixAsync(pool, prefix, cancellationToken)
                        : cli.Get(names).Select(n => prefix + n).ToAsyncEnumerable();
                    int removed = 0;
                    ConcurrentQueue<string> missing = [];
                    await Parallel.ForEachAsync(
                        targets,
                        new ParallelOptions
                        {
                            MaxDegreeOfParallelism = cli.Get(ObjectOptions.InFlight),
                            CancellationToken = cancellationToken,
                        },
                        async (name, token) =>
                        {
                            try
                            {
                                await new StripedObject(pool, name).RemoveAsync(token);
                                Interlocked.Increment(ref removed);
                            }
                            catch (ObjectNotFoundException e)
                            {
                                // As with `rm`, a missing object does not stop the others from being removed. With -r, it means that
                                // another client has just removed it.
                                missing.Enqueue(e.Message);
                            }
                        });
                    RemoveResultView view = new(removed);
                    cli.Show(view, output => output.WriteLine(removed == 1 ? "removed 1 object" : $"removed {removed} objects"));
                    if (!isTree && !missing.IsEmpty)
                    {
                        throw new CliException(ErrorCode.ObjectNotFound, string.Join("; ", missing));
                    }
                },
                cancellationToken);
        });
    }

    private static async IAsyncEnumerable<string> ListByPrefixAsync(
        PoolContext pool, string prefix, [System.Runtime.CompilerServices.EnumeratorCancellation] CancellationToken cancellationToken)
    {
        await foreach (ListedObject found in pool.ListObjectsAsync(cancellationToken))
        {
            if (found.Name.StartsWith(prefix, StringComparison.Ordinal))
            {
                yield return found.Name;
            }
        }
    }
}

internal sealed record RemoveResultView(int Removed);
