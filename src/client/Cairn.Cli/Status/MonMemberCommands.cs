using System.CommandLine;
using System.Globalization;
using System.Net;
using Cairn.Cli.Shell;
using Cairn.Configuration;
using MonAdd = Cairn.Maps.Commands.MonAdd;
using MonRemove = Cairn.Maps.Commands.MonRemove;

namespace Cairn.Cli.Status;

/// <summary>
/// `cairn mon add`, `mon rm` and `mon replace`: who the monitors are. Running monitors, OSDs and clients learn of it by themselves.
/// </summary>
internal static class MonMemberCommands
{
    private const int DefaultPort = 3300;

    public static Command Add() => Change(
        "add",
        "Lets a monitor join. It counts once it runs and has caught up; cairn-bootstrap-mon on its host does this and starts it.",
        moves: false);

    public static Command Replace() => Change(
        "replace",
        "Gives a monitor another address, or another host: start it there, and it takes its place as soon as it has caught up.",
        moves: true);

    public static Command Remove()
    {
        Argument<string> name = new("name") { Description = "The monitor: c." };
        return new Command("rm", "Removes a monitor, which then ends by itself.") { name }.Runs((cli, cancellationToken) =>
            cli.ApplyAsync(new Maps.Commands.Command { MonRemove = new MonRemove { Name = NameOf(cli.Get(name)) } }, cancellationToken));
    }

    private static Command Change(string verb, string description, bool moves)
    {
        Argument<string> name = new("name") { Description = "The monitor: d." };
        Argument<string> address = new("address")
        {
            Description = $"HOST or HOST:PORT, where it serves. The port is {DefaultPort} if none is given.",
        };
        Option<string?> raft = new("--raft")
        {
            Description = "Where it speaks with the other monitors. Else the port after that one.", HelpName = "HOST:PORT",
        };
        return new Command(verb, description) { name, address, raft }.Runs((cli, cancellationToken) =>
        {
            HostPort serves = Parse(cli.Get(address));
            HostPort speaks = cli.Get(raft) is { } given ? Parse(given) : serves with { Port = serves.Port + 1 };
            MonAdd add = new()
            {
                Name = NameOf(cli.Get(name)), Address = serves.ToString(), RaftAddress = speaks.ToString(), Moves = moves,
            };
            return cli.ApplyAsync(new Maps.Commands.Command { MonAdd = add }, cancellationToken);
        });
    }

    /// <summary>"d" or "mon.d".</summary>
    private static string NameOf(string text) => text.StartsWith("mon.", StringComparison.Ordinal) ? text[4..] : text;

    private static HostPort Parse(string text) =>
        (HostPort.TryParse(text, out HostPort address)
            || HostPort.TryParse(string.Create(CultureInfo.InvariantCulture, $"{text}:{DefaultPort}"), out address))
        && !IsMistypedNumber(address.Host)
            ? address
            : throw new CliException(
                ErrorCode.Usage, $"'{text}' is no address: expected HOST or HOST:PORT (an IPv6 host stands in brackets)");

    /// <summary>
    /// No host's name has only digits and dots. 999.1.1.1 would pass for a name all the same, and 10.0.1 would be taken for 10.0.0.1.
    /// </summary>
    private static bool IsMistypedNumber(string host) =>
        host.All(static c => c == '.' || char.IsAsciiDigit(c)) && !(IPAddress.TryParse(host, out IPAddress? ip) && ip.ToString() == host);
}
