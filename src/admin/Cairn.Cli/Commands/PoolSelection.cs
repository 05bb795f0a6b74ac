using Cairn.Transfer;

namespace Cairn.Cli.Commands;

/// <summary>The pool and namespace that an object command works on, and the options for transfers.</summary>
internal sealed record PoolSelection(string Pool, string Namespace, string Prefix, int InFlight)
{
    /// <summary>
    /// Creates the options --pool and --namespace, followed by those that the command supports in addition.
    /// </summary>
    public static Parameter<PoolSelection> Options(Parameter<string>? prefix = null, Parameter<int>? inFlight = null)
    {
        Parameter<string> pool = Text("--pool -p", "Pool name.").Required();
        Parameter<string> nspace = Text("--namespace -N", "Namespace within the pool.").Default("");

        Parameter?[] parts = [pool, nspace, prefix, inFlight];
        return Combine([.. parts.OfType<Parameter>()], cli => new PoolSelection(
            pool.Get(cli),
            nspace.Get(cli),
            prefix?.Get(cli) ?? "",
            inFlight?.Get(cli) ?? 1
        ));
    }

    /// <summary>Connects to the cluster and opens the pool.</summary>
    public async Task<FileTransfer> OpenAsync(Invocation cli)
    {
        FileTransfer files = await cli.Admin.OpenFilesAsync(Pool, Namespace, cli.Token);
        return files with { Prefix = Prefix, InFlight = InFlight };
    }
}
