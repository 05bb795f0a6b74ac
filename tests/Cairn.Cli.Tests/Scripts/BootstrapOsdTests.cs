using System.Diagnostics;

namespace Cairn.Cli.Tests.Scripts;

/// <summary>
/// Tests cairn-bootstrap-osd in a directory that stands in for a host, with external commands replaced by stubs that
/// log their arguments.
/// </summary>
public sealed class BootstrapOsdTests : IDisposable
{
    private const string Conf = "[global]\nmon_host = 10.0.0.1:3300\n";

    private readonly TestDirectory _host = new();
    private readonly string _data;

    public BootstrapOsdTests()
    {
        _data = Directory.CreateDirectory(GetPath("srv/disk 1")).FullName;
        foreach (
            string directory in (string[])["etc/cairn/tls", "etc/systemd/system", "usr/lib/cairn", "usr/sbin", "bin"]
        )
        {
            Directory.CreateDirectory(GetPath(directory));
        }

        _host.Write("etc/cairn/cairn.conf", Conf);
        _host.Write("etc/cairn/tls/client.admin.key", "");
        _host.Write("etc/cairn/tls/ca.key", "");
        _host.Write("etc/cairn/tls/ca.crt", "");
        foreach (
            (string from, string to) in ((string, string)[])
                [
                    ("cairn-bootstrap", "usr/sbin"),
                    ("cairn-bootstrap-osd", "usr/sbin"),
                    ("cairn-zap-disk", "usr/sbin"),
                    ("bootstrap.sh", "usr/lib/cairn"),
                ]
        )
        {
            string text = File.ReadAllText(Path.Combine(Repository.Root, "scripts/package.lib", from));
            foreach (string directory in (string[])["/etc/", "/var/lib/", "/usr/"])
            {
                text = text.Replace(directory, _host.Path + directory, StringComparison.Ordinal);
            }

            _host.Write($"{to}/{from}", text);
        }

        WriteStub("bin/id", "echo 0");
        WriteStub("bin/getent", "");
        WriteStub("bin/chown", "");
        WriteStub("bin/runuser", "shift 7; exec \"$@\"");
        WriteStub(
            "bin/install",
            "for a; do shift; case $a in -o | -g | cairn) ;; *) set -- \"$@\" \"$a\" ;; esac; done; exec /usr/bin/install \"$@\""
        );
        WriteStub("bin/systemctl", "echo \"systemctl $*\" >>\"$LOG\"");
        _host.Write("encryption.json", "{}");
        WriteStub(
            "bin/cairn",
            $"shift 2; [ \"$1 $2\" != 'encryption status' ] || exec cat '{GetPath("encryption.json")}'; "
                + "echo \"cairn $*\" >>\"$LOG\"; [ \"$1 $2\" != 'osd new' ] || echo '{\"osd\":7}'"
        );
        WriteStub("bin/cairn-osd", "");
        WriteStub("bin/findmnt", "echo /srv");
        WriteStub("bin/systemd-escape", "echo srv.mount");
        WriteStub("bin/ip", "echo '10.0.0.1 dev eth0 src 10.0.0.5 uid 0'");
    }

    public void Dispose() => _host.Dispose();

    [Fact]
    public void A_failure_to_create_the_store_is_rolled_back_and_a_retry_succeeds()
    {
        WriteStub("bin/cairn-osd", $"touch '{_data}/block.new'; echo no space >&2; exit 1");
        (int code, string error) = Run("--data", _data);
        Assert.Equal(1, code);
        Assert.Contains("no space", error, StringComparison.Ordinal);
        Assert.Contains("cairn osd rm 7 --yes-i-really-mean-it", ReadLog(), StringComparison.Ordinal);
        Assert.Equal(Conf, File.ReadAllText(GetPath("etc/cairn/cairn.conf")));
        Assert.Empty(Directory.EnumerateFiles(GetPath("etc/systemd/system"), "*.conf", SearchOption.AllDirectories));

        WriteStub("bin/cairn-osd", "");
        Assert.Equal((0, ""), Run("--data", _data));
        Assert.Contains("systemctl enable --now cairn-osd@7", ReadLog(), StringComparison.Ordinal);
    }

    [Fact]
    public void A_new_file_system_counts_as_empty()
    {
        Directory.CreateDirectory(Path.Combine(_data, "lost+found"));
        Assert.Equal((0, ""), Run("--data", _data));
        Assert.Contains(
            $"\nosd_data = {_data}\n",
            File.ReadAllText(GetPath("etc/cairn/cairn.conf")),
            StringComparison.Ordinal
        );
        string unit = File.ReadAllText(GetPath("etc/systemd/system/cairn-osd@7.service.d/data.conf"));
        Assert.Contains($"RequiresMountsFor=\"{_data}\"", unit, StringComparison.Ordinal);
        Assert.Contains($"ReadWritePaths=\"{_data}\"", unit, StringComparison.Ordinal);
        Assert.Equal(
            "[Service]\nDeviceAllow=\n",
            File.ReadAllText(GetPath("etc/systemd/system/cairn-osd@7.service.d/disk.conf"))
        );
        // If the disk is mounted late, the mount starts its OSD.
        FileInfo wanted = new(GetPath("etc/systemd/system/srv.mount.wants/cairn-osd@7.service"));
        Assert.Equal(GetPath("usr/lib/systemd/system/cairn-osd@.service"), wanted.LinkTarget);
    }

    [Fact]
    public void If_encryption_is_the_default_a_plain_OSD_must_be_requested_explicitly()
    {
        _host.Write("encryption.json", """{"encrypt_new_osds":true}""");
        Assert.Contains("needs a block device", Run("--data", _data).Error, StringComparison.Ordinal);
        Assert.Equal("", ReadLog());
        Assert.Equal((0, ""), Run("--data", _data, "--no-encrypt"));
    }

    [Fact]
    public void A_missing_data_directory_is_created()
    {
        // findmnt fails silently for a path that does not exist.
        WriteStub("bin/findmnt", "for target; do :; done; [ -e \"$target\" ] && echo /srv");
        Assert.Equal((0, ""), Run("--data", GetPath("srv/new/disk")));
        Assert.True(Directory.Exists(GetPath("srv/new/disk")));
    }

    [Fact]
    public void By_default_the_store_uses_most_of_the_disk_and_the_OSD_listens_on_predictable_ports()
    {
        WriteStub("bin/df", "echo Avail; echo 1000000");
        Assert.Equal((0, ""), Run("--data", _data));
        string conf = File.ReadAllText(GetPath("etc/cairn/cairn.conf"));
        Assert.Contains("\nosd_store_size = 850000MiB\n", conf, StringComparison.Ordinal);
        Assert.Contains("\nosd_addr = 10.0.0.5:6814\nosd_admin_addr = 10.0.0.5:6815\n", conf, StringComparison.Ordinal);
    }

    [Fact]
    public void An_OSD_that_has_a_store_but_fails_to_start_is_kept_and_the_next_step_is_printed()
    {
        WriteStub("bin/systemctl", "[ \"$1 $2\" != 'enable --now' ]");
        (int code, string error) = Run("--data", _data);
        Assert.Equal(1, code);
        Assert.Contains("systemctl enable --now cairn-osd@7", error, StringComparison.Ordinal);
        Assert.DoesNotContain("osd rm", ReadLog(), StringComparison.Ordinal);
        Assert.Contains("[osd.7]", File.ReadAllText(GetPath("etc/cairn/cairn.conf")), StringComparison.Ordinal);
    }

    [Fact]
    public void The_ID_of_a_destroyed_OSD_is_reused_and_destroyed_again_on_failure()
    {
        WriteStub("bin/cairn-osd", "exit 1");
        Assert.Equal(1, Run("--data", _data, "--id", "7").Code);
        Assert.Contains("--osd-id 7", ReadLog(), StringComparison.Ordinal);
        Assert.Contains("cairn osd destroy 7 --yes-i-really-mean-it", ReadLog(), StringComparison.Ordinal);
    }

    [Fact]
    public void An_OSD_is_replaced_only_if_it_is_on_this_host_and_the_cluster_has_destroyed_it()
    {
        Assert.Contains("no [osd.7] section", Run("--data", _data, "--replace", "7").Error, StringComparison.Ordinal);
        Assert.Equal("", ReadLog());

        _host.Write("etc/cairn/cairn.conf", $"{Conf}[osd.7]\nosd_data = /srv/old\n");
        Assert.Equal((0, ""), Run("--data", _data, "--replace", "7"));
        Assert.Matches(
            "(?s)^cairn osd replace 7\nsystemctl disable --now cairn-osd@7\n"
                + ".*--osd-id 7 --format json\n.*enable --now cairn-osd@7",
            ReadLog()
        );

        File.Delete(GetPath("log"));
        WriteStub("bin/cairn", "exit 1");
        Assert.Equal(1, Run("--data", _data, "--replace", "7").Code);
        Assert.Equal("", ReadLog());
    }

    [Fact]
    public void An_OSD_is_not_replaced_by_one_on_the_system_disk()
    {
        _host.Write("etc/cairn/cairn.conf", $"{Conf}[osd.7]\nosd_data = /srv/old\n");
        Assert.Contains("--block DEVICE or --data DIR", Run("--replace", "7").Error, StringComparison.Ordinal);
        Assert.Equal("", ReadLog());
    }

    [Fact]
    public void An_OSD_whose_ID_has_been_reused_on_another_host_is_not_replaced()
    {
        _host.Write("etc/cairn/cairn.conf", $"{Conf}[osd.7]\nosd_addr = 10.0.0.5:6814\n");
        WriteStub(
            "bin/cairn",
            "shift 2; echo \"cairn $*\" >>\"$LOG\"; "
                + """echo '{"osds":[{"id":7,"up":true,"data_address":"10.0.0.6:6814"}]}'"""
        );
        Assert.Contains("is now 10.0.0.6:6814", Run("--data", _data, "--replace", "7").Error, StringComparison.Ordinal);
        Assert.DoesNotContain("replace", ReadLog(), StringComparison.Ordinal);
    }

    [Fact]
    public void Zapping_a_disk_removes_its_OSD_from_the_configuration_but_not_a_successor_on_another_disk()
    {
        Assert.Equal((0, ""), Run("--data", _data));
        WriteStub("bin/cairn-osd", "echo wiped it; echo osd_id=7");
        Assert.Equal((0, ""), RunScript("cairn-zap-disk", Directory.CreateDirectory(GetPath("srv/older")).FullName));
        Assert.Contains("[osd.7]", File.ReadAllText(GetPath("etc/cairn/cairn.conf")), StringComparison.Ordinal);

        Assert.Equal((0, ""), RunScript("cairn-zap-disk", _data));
        Assert.Equal(Conf, File.ReadAllText(GetPath("etc/cairn/cairn.conf")).TrimEnd() + "\n");
        Assert.Empty(
            Directory.EnumerateFileSystemEntries(
                GetPath("etc/systemd/system"),
                "cairn-osd@7*",
                SearchOption.AllDirectories
            )
        );
    }

    [Fact]
    public void No_OSD_is_created_unless_a_disk_is_specified()
    {
        Assert.Contains("--block DEVICE or --data DIR", Run().Error, StringComparison.Ordinal);
        Assert.Equal("", ReadLog());
    }

    [Fact]
    public void Zapping_the_default_directory_leaves_no_enabled_or_failed_unit()
    {
        _host.Write("etc/cairn/cairn.conf", $"{Conf}[osd.7]\nosd_addr = 10.0.0.5:6814\n");
        WriteStub("bin/cairn-osd", "echo wiped it; echo osd_id=7");
        Assert.Equal(
            (0, ""),
            RunScript("cairn-zap-disk", Directory.CreateDirectory(GetPath("var/lib/cairn/osd/osd.7")).FullName)
        );
        ErrorAssert.Mentions(ReadLog(), "disable --now cairn-osd@7", "reset-failed cairn-osd@7");
    }

    [Fact]
    public void A_path_that_is_not_a_block_device_is_rejected()
    {
        (int code, string error) = Run("--block", _data);
        Assert.Equal(1, code);
        Assert.Contains("is not a block device", error, StringComparison.Ordinal);
        Assert.Equal("", ReadLog());
    }

    [Fact]
    public void An_existing_store_is_not_overwritten()
    {
        File.WriteAllText(Path.Combine(_data, "block"), "");
        (int code, string error) = Run("--data", _data);
        Assert.Equal(1, code);
        Assert.Contains("is not empty", error, StringComparison.Ordinal);
        Assert.Equal("", ReadLog());
    }

    [Fact]
    public void A_new_OSD_replaces_the_configuration_section_of_a_removed_OSD_with_the_same_ID()
    {
        _host.Write(
            "etc/cairn/cairn.conf",
            $"{Conf}\n[osd.7]\nosd_data = /srv/dead\n\n[osd.70]\nosd_data = /srv/other\n"
        );
        Assert.Equal((0, ""), Run("--data", _data));
        string conf = File.ReadAllText(GetPath("etc/cairn/cairn.conf"));
        Assert.Equal(["[global]", "[osd.70]", "[osd.7]"], conf.Split('\n').Where(static l => l.StartsWith('[')));
        // A duplicate option would stop every daemon on the host.
        Assert.DoesNotContain("/srv/dead", conf, StringComparison.Ordinal);
    }

    [Fact]
    public void A_stale_device_link_from_a_removed_OSD_is_replaced()
    {
        string link = Path.Combine(Directory.CreateDirectory(GetPath("var/lib/cairn/osd/osd.7")).FullName, "block");
        File.CreateSymbolicLink(link, "/dev/dead");
        Assert.Equal((0, ""), Run("--data", _data));
        Assert.Null(new FileInfo(link).LinkTarget);
    }

    [Fact]
    public void The_store_size_is_limited_to_the_maximum_file_size_of_the_file_system()
    {
        WriteStub("bin/df", "echo Avail; echo 20000000");
        WriteStub("bin/stat", "echo ext2/ext3");
        Assert.Equal((0, ""), Run("--data", _data));
        Assert.Contains(
            "\nosd_store_size = 14680064MiB\n",
            File.ReadAllText(GetPath("etc/cairn/cairn.conf")),
            StringComparison.Ordinal
        );
    }

    [Fact]
    public void A_host_name_as_the_address_is_rejected_before_anything_is_created()
    {
        (int code, string error) = Run("--data", _data, "--address", "node1");
        Assert.Equal(1, code);
        Assert.Contains("expected an IP address", error, StringComparison.Ordinal);
        Assert.Equal("", ReadLog());
    }

    /// <summary>
    /// An attacker who compromises an OSD must not become the administrator. Keys copied from another host may also
    /// have lost their modes.
    /// </summary>
    [Fact]
    public void Daemons_can_read_only_their_own_keys()
    {
        foreach (string key in (string[])["ca", "client.admin", "mon.a", "osd.7"])
        {
            File.SetUnixFileMode(_host.Write($"etc/cairn/tls/{key}.key", ""), (UnixFileMode)0b110_100_100);
            _host.Write($"etc/cairn/tls/{key}.crt", "");
        }

        Assert.Equal((0, ""), Run("--data", _data));
        string[] readable =
        [
            .. Directory
                .EnumerateFiles(GetPath("etc/cairn/tls"), "*.key")
                .Where(static f => File.GetUnixFileMode(f) != (UnixFileMode.UserRead | UnixFileMode.UserWrite))
                .Select(Path.GetFileNameWithoutExtension)
                .Order()!,
        ];
        Assert.Equal(["mon.a", "osd.7"], readable);
    }

    [Fact]
    public void Monitor_keys_belong_to_a_group_that_OSDs_are_not_in()
    {
        WriteStub("bin/chown", "echo \"$1 ${2##*/}\" >>\"$LOG\"");
        Directory.CreateDirectory(GetPath("var/lib/cairn/mon/mon.a"));
        _host.Write("etc/cairn/tls/mon.a.key", "");
        _host.Write("etc/cairn/tls/osd.7.key", "");
        Assert.Equal((0, ""), Run("--data", _data));
        ErrorAssert.Mentions(ReadLog(), "root:cairn-mon ca.key", "root:cairn-mon mon.a.key", "root:cairn osd.7.key");
    }

    /// <summary>The OSDs' user owns the parent directory.</summary>
    [Fact]
    public void A_link_in_place_of_a_data_directory_is_not_followed_as_root()
    {
        WriteStub("bin/runuser", "");
        DirectoryInfo victim = Directory.CreateDirectory(GetPath("victim"));
        UnixFileMode mode = victim.UnixFileMode = (UnixFileMode)0b111_000_000;
        Directory.CreateDirectory(GetPath("var/lib/cairn"));
        Directory.CreateSymbolicLink(GetPath("var/lib/cairn/mon"), victim.FullName);
        Assert.Equal((0, ""), Run("--data", _data));
        Assert.Equal(mode, File.GetUnixFileMode(victim.FullName));
    }

    [Fact]
    public void Running_daemons_keep_their_access_to_the_data_directory_while_it_changes_owner()
    {
        Directory.CreateDirectory(GetPath("var/lib/cairn")).UnixFileMode = (UnixFileMode)0b111_101_000;
        WriteStub(
            "bin/chown",
            $"[ \"$2\" != '{GetPath("var/lib/cairn")}' ] || stat -c 'chown at mode %a' \"$2\" >>\"$LOG\""
        );
        Assert.Equal((0, ""), Run("--data", _data));
        Assert.StartsWith("chown at mode 755", ReadLog(), StringComparison.Ordinal);
    }

    [Fact]
    public void The_address_is_required_if_it_cannot_be_detected()
    {
        WriteStub("bin/ip", "exit 1");
        (int code, string error) = Run("--data", _data);
        Assert.Equal(1, code);
        Assert.Contains("specify --address", error, StringComparison.Ordinal);
    }

    [Fact]
    public void A_join_names_the_OSDs_of_its_token_and_its_disks_that_it_has_not_started()
    {
        _host.Write("etc/cairn/cairn.conf", $"{Conf}[osd.1]\n");
        WriteStub("bin/hostname", "echo host2");
        WriteStub("bin/cairn", """echo '{"daemons":["osd.1","osd.2"]}'""");
        WriteStub("bin/cairn-osd", """[ "$2" = --free ] || echo '[{"role":"data","osd":3}]'""");
        WriteStub("bin/cairn-bootstrap-osd", "");
        WriteStub("bin/systemctl", """[ "$1" != is-active ] || [ "$3" = cairn-osd@1 ]""");
        WriteStub("usr/sbin/join", $"exec bash '{GetPath("usr/sbin/cairn-bootstrap")}' --join --all <<<token");

        (int code, string error) = RunScript("join");

        Assert.Equal(1, code);
        ErrorAssert.Mentions(error, "osd.2 is not running", "osd.3 is not running");
        Assert.DoesNotContain("osd.1", error, StringComparison.Ordinal);
    }

    private string GetPath(string path) => Path.Combine(_host.Path, path);

    private string ReadLog() => File.Exists(GetPath("log")) ? File.ReadAllText(GetPath("log")) : "";

    private void WriteStub(string path, string body) =>
        File.SetUnixFileMode(
            _host.Write(path, $"#!/bin/bash\n{body}\n"),
            UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute
        );

    private (int Code, string Error) Run(params string[] args) => RunScript("cairn-bootstrap-osd", args);

    private (int Code, string Error) RunScript(string name, params string[] args)
    {
        ProcessStartInfo start = new("/bin/bash", [GetPath($"usr/sbin/{name}"), .. args])
        {
            RedirectStandardError = true,
            RedirectStandardOutput = true,
        };
        start.Environment["PATH"] = $"{GetPath("bin")}:{start.Environment["PATH"]}";
        start.Environment["LOG"] = GetPath("log");
        using Process script = Process.Start(start)!;
        Task<string> output = script.StandardOutput.ReadToEndAsync();
        string error = script.StandardError.ReadToEnd();
        output.Wait();
        script.WaitForExit();
        return (script.ExitCode, error);
    }
}
