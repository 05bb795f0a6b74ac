namespace Cairn.Cli.Shell;

/// <summary>The result of a change: the epoch that contains it, and the ID of anything that it created.</summary>
internal sealed record CommandResultView(string Message, uint Epoch, int? Osd, long? Pool)
{
    public static CommandResultView From(Maps.Commands.CommandResult result) => new(
        result.Message,
        result.Epoch,
        result.Osd < 0 ? null : result.Osd,
        result.Pool < 0 ? null : result.Pool);
}
