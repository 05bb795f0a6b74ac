using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Client;
using Cairn.Volumes;

namespace Cairn.Cli.Volumes;

/// <summary>What volume commands take, and how they get to their pool.</summary>
internal static class VolumeArguments
{
    public static Argument<VolumePath> Volume(string description = "The volume: POOL/NAME.") => new("volume")
    {
        Description = description,
        CustomParser = static result => VolumePath.Parse(result.Tokens[0].Value)
            ?? Refuse<VolumePath>(result, $"'{result.Tokens[0].Value}' is no volume: expected POOL/NAME."),
    };

    /// <summary>A size such as "100G" or "1.5TiB". For a change, "+50G" and "-50G" are accepted too.</summary>
    public static Argument<VolumeSize> Size(bool isChange) => new("size")
    {
        Description = isChange ? "The new size (200G, 1.5TiB), or what to add (+50G)." : "Its size: 100G, 1.5TiB, 4096.",
        CustomParser = result =>
            VolumeSize.Parse(result.Tokens[0].Value) is { } size && (isChange || !size.IsChange)
                ? size
                : Refuse<VolumeSize>(
                    result,
                    $"'{result.Tokens[0].Value}' is no size: expected 100G, 1.5TiB or 4096{(isChange ? ", or +50G" : "")}."),
    };

    /// <summary>Runs a command's body against a pool's volumes.</summary>
    public static async Task WithPoolAsync(Invocation cli, string pool, Func<VolumePool, Task> body, CancellationToken cancellationToken)
    {
        await using CairnClient client = await cli.Quorum.WatchAsync(
            CairnClient.ConnectAsync(cli.ClientOptions, cancellationToken));
        await body(await VolumePool.OpenAsync(client, pool, cancellationToken));
    }

    private static T Refuse<T>(System.CommandLine.Parsing.ArgumentResult result, string message)
    {
        result.AddError(message);
        return default!;
    }
}

/// <summary>A volume as people name it: POOL/NAME.</summary>
internal sealed record VolumePath(string Pool, string Name)
{
    public static VolumePath? Parse(string text) =>
        text.Split('/') is [{ Length: > 0 } pool, { Length: > 0 } name] && !name.Contains('@') ? new VolumePath(pool, name) : null;

    public override string ToString() => $"{Pool}/{Name}";
}

/// <summary>A size, or a change of one.</summary>
internal readonly record struct VolumeSize(long Bytes, bool IsChange)
{
    public static VolumeSize? Parse(string text)
    {
        bool isChange = text.StartsWith('+') || text.StartsWith('-');
        return Quantity.ParseBytes(isChange ? text[1..] : text) is { } bytes
            ? new VolumeSize(text.StartsWith('-') ? -bytes : bytes, isChange)
            : null;
    }

    public long From(long now) => IsChange ? now + Bytes : Bytes;
}
