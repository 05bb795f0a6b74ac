using Cairn.Osd.Smart;

namespace Cairn.Osd.Tests.Smart;

/// <summary>The samples have the structure of the output of smartctl 7, without the fields that do not matter.</summary>
public sealed class SmartctlParserTests
{
    [Fact]
    public void An_ATA_disk_is_judged_by_its_verdict_its_thresholds_and_its_counters()
    {
        SmartResult result = Parse(
            """
            { "model_name": "HD4000", "serial_number": "Z123", "smart_status": { "passed": false },
              "ata_smart_attributes": { "table": [
                { "id": 1, "name": "Raw_Read_Error_Rate", "when_failed": "", "raw": { "string": "199781349" } },
                { "id": 5, "name": "Reallocated_Sector_Ct", "when_failed": "now", "raw": { "string": "1975 (0 2)" } },
                { "id": 190, "name": "Airflow_Temperature_Cel", "when_failed": "past", "raw": { "string": "36" } },
                { "id": 197, "name": "Current_Pending_Sector", "when_failed": "", "raw": { "string": "8" } },
                { "id": 198, "name": "Host_Reads_GiB", "when_failed": "", "raw": { "string": "5000" } } ] } }
            """
        )!;

        Assert.Equal(("HD4000", "Z123"), (result.Model, result.Serial));
        Assert.Equal(
            [
                "it has failed its own health assessment",
                "the attribute Reallocated_Sector_Ct has reached its threshold",
                "1975 sectors have been replaced",
                "8 sector(s) cannot be read",
            ],
            result.Warnings
        );
    }

    [Fact]
    public void A_SCSI_disk_is_judged_by_its_uncorrected_errors()
    {
        SmartResult result = Parse(
            """
            { "scsi_model_name": "SAS1200", "smart_status": { "passed": true }, "scsi_grown_defect_list": 56,
              "scsi_error_counter_log": {
                "read": { "total_errors_corrected": 300357663, "total_uncorrected_errors": 3 },
                "write": { "total_errors_corrected": 0, "total_uncorrected_errors": 0 } } }
            """
        )!;

        Assert.Equal("SAS1200", result.Model);
        Assert.Equal(["3 read error(s) could not be corrected"], result.Warnings);
    }

    [Theory]
    [InlineData(0, 0, 99, "")]
    [InlineData(9, 0, 3, "its spare capacity is low; it is read-only")]
    [InlineData(0, 7, 120, "7 error(s) could not be corrected; 120% of its rated endurance has been used")]
    public void An_NVMe_disk_is_judged_by_its_health_log(int critical, int errors, int used, string warnings)
    {
        SmartResult result = Parse(
            $$"""
            { "smart_status": { "passed": true }, "nvme_smart_health_information_log": {
                "critical_warning": {{critical}}, "media_errors": {{errors}}, "percentage_used": {{used}},
                "num_err_log_entries": 62 } }
            """
        )!;

        Assert.Equal(warnings, string.Join("; ", result.Warnings));
    }

    [Theory]
    [InlineData(
        """{ "smartctl": { "messages": [ { "string": "Unable to detect device type" } ], "exit_status": 1 } }"""
    )]
    [InlineData("""{ "smart_status": 5, "ata_smart_attributes": { "table": [ 1, { "raw": [] } ] } }""")]
    [InlineData("[]")]
    public void Output_without_a_verdict_does_not_count_as_healthy(string output) => Assert.Null(Parse(output));

    private static SmartResult? Parse(string output) => SmartctlParser.Parse(output, DateTimeOffset.UnixEpoch);
}
