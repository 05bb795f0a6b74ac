using System.CommandLine;
using System.Globalization;
using Cairn.Cli.Shell;
using Cairn.Maps;
using Cairn.Maps.Commands;

namespace Cairn.Cli.Osds.Crush;

/// <summary>The arguments and options shared by the commands that edit the CRUSH hierarchy.</summary>
internal static class CrushArguments
{
    public static Argument<string> Item { get; } = new("item") { Description = "OSD (such as osd.3) or bucket name." };

    public static Argument<string> Bucket { get; } = new("bucket") { Description = "Bucket name." };

    public static Argument<double> Weight { get; } = ArgumentFactory.CreateDecimalParameter(
        "weight", "CRUSH weight, by convention the capacity in TiB.");

    public static Option<bool> Force { get; } = new("--force")
        { Description = "Proceed even if CRUSH could no longer map the PGs of a pool after the change." };

    public static Argument<CrushLocation[]> Location { get; } = new("location")
    {
        Description = "CRUSH location as TYPE=NAME pairs, for example: root=default rack=r1 host=h3.",
        Arity = ArgumentArity.ZeroOrMore,
        CustomParser = static result =>
        {
            try
            {
                return
                [
                    .. SettingParser.Parse(result.Tokens.Select(t => t.Value)).Select(
                        p => new CrushLocation { Type = p.Key, Name = p.Value }),
                ];
            }
            catch (CliException e)
            {
                result.AddError($"{e.Message}.");
                return [];
            }
        },
    };

    public static Argument<OsdId> Osd { get; } = ArgumentFactory.CreateOsdArgument();

    public static Argument<OsdId[]> Osds { get; } = ArgumentFactory.CreateOsdListArgument();

    /// <summary>Creates an argument that takes a single string.</summary>
    public static Argument<string> CreateArgument(string name, string description) => new(name) { Description = description };

    /// <summary>Formats a number as in the text form of a map.</summary>
    public static string FormatNumber(int number) => number.ToString(CultureInfo.InvariantCulture);
}
