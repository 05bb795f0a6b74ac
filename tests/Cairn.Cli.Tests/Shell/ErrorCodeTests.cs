using System.Text.RegularExpressions;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Tests.Shell;

public sealed partial class ErrorCodeTests
{
    /// <summary>
    /// Scripts depend on the names, and the wire and the monitors' log on the numbers. Only add to this list.
    /// </summary>
    private const string Released = """
        FAILED=1 INTERNAL=2 USAGE=3 INTERRUPTED=4 INVALID_ARGUMENT=5 INVALID_NAME=6 NOT_FOUND=7 ALREADY_EXISTS=8 REFUSED=9
        CONFIRMATION_REQUIRED=10 LIMIT_EXCEEDED=11 CONCURRENT_CHANGE=12 IN_USE=13 NOT_EMPTY=14 TIMED_OUT=15 UNAVAILABLE=16
        NOT_SUPPORTED=17 UPGRADE_REQUIRED=18 OPERATION_CANCELED=19 OPERATION_TAKEN_OVER=20
        IO_ERROR=100 FILE_NOT_FOUND=101 FILE_ACCESS_DENIED=102 WRONG_FILE_TYPE=103 UNSAFE_PATH=104
        FILE_CORRUPT=105 FILE_TRUNCATED=106 PROGRAM_FAILED=107 CONFIG_UNREADABLE=200 CONFIG_SYNTAX=201 OPTION_UNKNOWN=202
        OPTION_INVALID=203 OPTION_MISSING=204 OPTION_MISPLACED=205 PERMISSION_DENIED=300 CERTIFICATE_INVALID=301 CERTIFICATE_EXPIRED=302
        CERTIFICATE_UNTRUSTED=303 CERTIFICATE_REJECTED=304 TOKEN_INVALID=305 CLIENT_NOT_FOUND=306 CAPS_INVALID=307 BLOCKLISTED=308
        WRONG_KEY=309 RECOVERY_KEY_REQUIRED=310 NOT_ENCRYPTED=311 SECRET_LOST=312
        MONITOR_UNREACHABLE=400 MONITOR_NOT_FOUND=401 MONITOR_REMOVED=402 MONITOR_RUNNING=403 QUORUM_AT_RISK=404 WRONG_CLUSTER=405
        HISTORY_DIVERGED=406 OSD_NOT_FOUND=500 OSD_DOWN=501 OSD_UP=502 HOST_NOT_FOUND=503 UNSAFE_TO_STOP=504 UNSAFE_TO_DESTROY=505
        OSD_HAS_PGS=506 INSUFFICIENT_CAPACITY=507 DISK_NOT_ALLOWED=508
        POOL_NOT_FOUND=600 POOL_EXISTS=601 POOL_PROTECTED=602 PG_NOT_FOUND=603
        PG_UNAVAILABLE=604 PLACEMENT_IMPOSSIBLE=605 CRUSH_MAP_INVALID=700 CRUSH_MAP_TOO_COMPLEX=701 CRUSH_ITEM_NOT_FOUND=702
        CRUSH_RULE_NOT_FOUND=703 CRUSH_LOCATION_INVALID=704 WEIGHT_SET_NOT_FOUND=705 OBJECT_NOT_FOUND=800 OBJECT_EXISTS=801
        ATTRIBUTE_NOT_FOUND=802 COMPARE_FAILED=803 VERSION_MISMATCH=804 TOO_LARGE=805 NAME_TOO_LONG=806 NO_SPACE=807 QUOTA_EXCEEDED=808
        RESULTS_LOST=809 OUTCOME_UNKNOWN=810 STRIPED_OBJECT=811 OBJECT_CHANGED=812 DATA_CORRUPT=813 OBJECT_LOCKED=814 LEASE_LOST=815
        VOLUME_NOT_FOUND=900 VOLUME_EXISTS=901
        VOLUME_IN_USE=902 VOLUME_FENCED=903 VOLUME_READ_ONLY=904 VOLUME_RESTORING=905 VOLUME_IN_TRASH=906 VOLUME_HAS_CLONES=907
        VOLUME_ATTACHED=908 VOLUME_NOT_ATTACHED=909 VOLUME_MOUNTED=910 VOLUME_NOT_MOUNTED=911 SNAPSHOT_NOT_FOUND=912 SNAPSHOT_EXISTS=913
        SNAPSHOT_REMOVING=914 DIFF_MISMATCH=915 VOLUME_INCOMPLETE=916 VOLUME_BUSY=917 VOLUME_INVALIDATED=918 VOLUME_DAMAGED=919
        VOLUME_CATALOG_LOADING=920 VOLUME_MOVED=921 VOLUME_SPLIT_BRAIN=922
        STORE_NOT_FOUND=1000 STORE_EXISTS=1001 STORE_IN_USE=1002 STORE_MISMATCH=1003
        STORE_FAILED=1004 FAST_DEVICE_MISSING=1005 DEV_CLUSTER_NOT_FOUND=1100 DEV_CLUSTER_RUNNING=1101
        """;

    private const string Introduction = """
        # Error codes

        Every error has a code. Messages may change between releases, but codes do not, so scripts and applications should check codes.

        | interface | where the code appears |
        |---|---|
        | `cairn` and the daemons | at the end of the message on standard error: `cairn: ... [POOL_NOT_FOUND]` |
        | `cairn`, with `--format json` | as a line on standard error: `{"code":"POOL_NOT_FOUND","message":"..."}` |
        | client library | `CairnException.Code` and `VolumeException.Code` |
        | gRPC | in the `cairn-error-code` trailer, if it is more specific than the status code; some replies have its number |

        New releases may add codes.
        The third column of the following table is the exit status of the `cairn` command.
        This page is generated from `ErrorCode.cs`. To regenerate it, run `CAIRN_REWRITE_DOCS=1 scripts/test Cli`.

        | code | number | exit status | meaning |
        |---|---|---|---|

        """;

    [Fact]
    public void Names_and_numbers_are_stable() =>
        Assert.Equal(
            Released.Split([' ', '\n']),
            Enum.GetValues<ErrorCode>().Select(static code => $"{code.GetName()}={(int)code}")
        );

    [Fact]
    public void Names_and_numbers_round_trip_and_unknown_ones_are_null()
    {
        Assert.All(Enum.GetValues<ErrorCode>(), static code =>
            Assert.Equal((code, code), (ErrorCodes.FromName(code.GetName()), ErrorCodes.FromNumber((uint)code)))
        );
        Assert.All([null, "", "1", "NO_SUCH_CODE"], static (string? name) => Assert.Null(ErrorCodes.FromName(name)));
        Assert.All([0u, uint.MaxValue], static number => Assert.Null(ErrorCodes.FromNumber(number)));
    }

    [Fact]
    public void The_error_code_page_matches_the_enum()
    {
        string source = File.ReadAllText(Path.Combine(Repository.Root, "src/core/Cairn.Common/Errors/ErrorCode.cs"));
        Dictionary<string, string> meanings = Member()
            .Matches(source)
            .ToDictionary(m => m.Groups[2].Value, m => JoinCommentLines(m.Groups[1].Value));
        string expected =
            Introduction
            + string.Concat(
                Enum.GetValues<ErrorCode>()
                    .Select(code =>
                        $"| `{code.GetName()}` | {(int)code} | {ExitCode.FromErrorCode(code)} | {meanings[code.ToString()]} |\n"
                    )
            );
        string path = Path.Combine(Repository.Root, "docs/errors.md");
        if (Environment.GetEnvironmentVariable("CAIRN_REWRITE_DOCS") == "1")
        {
            File.WriteAllText(path, expected);
        }

        Assert.Equal(expected, File.ReadAllText(path));
    }

    private static string JoinCommentLines(string text) => Regex.Replace(text, @"\s*///\s*", " ").Trim();

    [GeneratedRegex(@"^    /// <summary>(.+?)</summary>\n +(\w+) = ", RegexOptions.Multiline | RegexOptions.Singleline)]
    private static partial Regex Member();
}
