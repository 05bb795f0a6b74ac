using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Client;

namespace Cairn.Cli.Objects;

/// <summary>The options shared by all object commands, and the code that opens their pool.</summary>
internal static class ObjectOptions
{
    private const int MaxInFlight = 256;

    public static readonly Option<string> Pool = new("--pool", "-p") { Description = "Pool name.", Required = true };

    public static readonly Option<string> Namespace =
        new("--namespace", "-N") { Description = "Namespace within the pool.", DefaultValueFactory = _ => "" };

    public static readonly Option<string> Prefix = new("--prefix")
    {
        Description = "Object name prefix. With -r, the prefix is prepended to each file's path on upload and stripped on download.",
        DefaultValueFactory = _ => "",
    };

    public static readonly Option<int> InFlight = ArgumentFactory.CreateIntOption(
        "--in-flight", "Number of files to process concurrently.", 24, n => n is >= 1 and <= MaxInFlight, $"1 to {MaxInFlight}");

    public static readonly Option<bool> Striped = new("--striped")
    {
        Description = "Store files larger than 4 MiB as striped objects. Files larger than 90 MiB are always striped.",
    };

    /// <summary>
    /// Returns the object that `put` writes a file to. A file that fits in one operation is stored as a single plain object, which any
    /// client can read.
    /// </summary>
    public static StripedObject CreateUploadTarget(Invocation cli, PoolContext pool, string name) =>
        new(pool, name) { PlainBytesMax = cli.Get(Striped) ? StripedObject.ObjectSize : StripedObject.PlainBytesLimit };

    /// <summary>Runs a command's body against the specified pool.</summary>
    public static async Task WithPoolAsync(Invocation cli, Func<PoolContext, Task> body, CancellationToken cancellationToken)
    {
        await using CairnClient client = await cli.Quorum.AwaitWithQuorumWarningAsync(
            CairnClient.ConnectAsync(cli.ClientOptions, cancellationToken));
        PoolContext pool = await client.OpenPoolAsync(cli.Get(Pool)!, cancellationToken);
        string nspace = cli.Get(Namespace)!;
        await body(nspace.Length == 0 ? pool : pool.WithNamespace(nspace));
    }
}
