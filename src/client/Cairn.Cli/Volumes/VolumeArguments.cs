using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Client;
using Cairn.Volumes;

namespace Cairn.Cli.Volumes;

/// <summary>The arguments shared by the volume commands, and the code that opens their pool.</summary>
internal static class VolumeArguments
{
    public static Argument<VolumePath> CreateVolumeArgument(string description = "Volume, as POOL/NAME.") => new("volume")
    {
        Description = description,
        CustomParser = static result => VolumePath.Parse(result.Tokens[0].Value)
            ?? AddError<VolumePath>(result, $"invalid volume name '{result.Tokens[0].Value}': expected POOL/NAME"),
    };

    /// <summary>
    /// Creates an argument that accepts a size such as "100G" or "1.5TiB". For a resize, "+50G" and "-50G" are also accepted.
    /// </summary>
    public static Argument<VolumeSize> CreateSizeArgument(bool isChange) => new("size")
    {
        Description = isChange ? "New size (200G, 1.5TiB), or an amount to add (+50G)." : "Volume size, for example 100G, 1.5TiB or 4096.",
        CustomParser = result =>
            VolumeSize.Parse(result.Tokens[0].Value) is { } size && (isChange || !size.IsChange)
                ? size
                : AddError<VolumeSize>(
                    result,
                    $"invalid size '{result.Tokens[0].Value}': expected a value such as 100G, "
                    + $"1.5TiB or 4096{(isChange ? ", or an increment such as +50G" : "")}"),
    };

    public static Option<bool> CreateForceOption(string description) =>
        new("--force") { Description = $"{description} Affected clients are disconnected and get I/O errors." };

    /// <summary>Runs a command's body against a pool's volumes.</summary>
    public static async Task WithPoolAsync(Invocation cli, string pool, Func<VolumePool, Task> body, CancellationToken cancellationToken)
    {
        await using CairnClient client = await cli.Quorum.AwaitWithQuorumWarningAsync(
            CairnClient.ConnectAsync(cli.ClientOptions, cancellationToken));
        await body(await VolumePool.OpenAsync(client, pool, cancellationToken));
    }

    private static T AddError<T>(System.CommandLine.Parsing.ArgumentResult result, string message)
    {
        result.AddError(message);
        return default!;
    }
}

/// <summary>A volume name as the user types it: POOL/NAME.</summary>
internal sealed record VolumePath(string Pool, string Name)
{
    public static VolumePath? Parse(string text) =>
        text.Split('/') is [{ Length: > 0 } pool, { Length: > 0 } name] && !name.Contains('@') ? new VolumePath(pool, name) : null;

    public override string ToString() => $"{Pool}/{Name}";
}

/// <summary>An absolute size or a size change.</summary>
internal readonly record struct VolumeSize(long Bytes, bool IsChange)
{
    public static VolumeSize? Parse(string text)
    {
        bool isChange = text.StartsWith('+') || text.StartsWith('-');
        return QuantityParser.ParseBytes(isChange ? text[1..] : text) is { } bytes
            ? new VolumeSize(text.StartsWith('-') ? -bytes : bytes, isChange)
            : null;
    }

    public long ApplyTo(long currentSize) => IsChange ? currentSize + Bytes : Bytes;
}
