using System.CommandLine;
using Cairn.Configuration;
using Cairn.Linux;
using Cairn.Store.Tools;

namespace Cairn.Osd.Commands;

/// <summary>
/// The options that select the store to inspect. The disk of a former OSD is named directly, because its ID may belong
/// to a replacement.
/// </summary>
internal static class StoreSelector
{
    private static readonly Option<int?> IdOption = new("--id") { Description = "OSD ID." };

    private static readonly Option<string?> BlockOption = new("--block")
    {
        Description = "Block device that contains the store, instead of --id.",
    };

    private static readonly Option<string?> DbOption = new("--db")
    {
        Description = "DB device of the store on --block, if it has one.",
    };

    private static readonly Option<string?> DataOption = new("--data")
    {
        Description = "Directory that contains the store, instead of --id.",
    };

    public static IEnumerable<Option> Options => [IdOption, BlockOption, DbOption, DataOption];

    public static StoreLocation Select(ParseResult parsed)
    {
        int? id = parsed.GetValue(IdOption);
        string? block = GetPath(parsed, BlockOption);
        string? db = GetPath(parsed, DbOption);
        string? directory = GetPath(parsed, DataOption);
        return (id, block, db, directory) switch
        {
            (int osd, null, null, null) => StoreLocation.InDirectory(GetConfiguredDirectory(parsed, osd)),
            (null, not null, _, null) => StoreLocation.OnDevices(block, db),
            (null, null, null, not null) => StoreLocation.InDirectory(directory),
            _ => throw new ConfigException(
                ErrorCode.InvalidArgument,
                "specify the store with one of --id ID, --block DEVICE [--db DEVICE] and --data DIR"
            ),
        };
    }

    private static string GetConfiguredDirectory(ParseResult parsed, int osd) =>
        OsdCommandLine.Daemon.Options.LoadConfig(parsed, $"osd.{osd}").GetText("osd_data");

    private static string? GetPath(ParseResult parsed, Option<string?> option) =>
        parsed.GetValue(option) is string path ? KernelPath.ResolveParents(path) : null;
}
