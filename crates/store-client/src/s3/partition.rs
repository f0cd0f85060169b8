//! The groups of Amazon's regions that have domains of their own.

/// The beginning of the regions' names, and their domain.
const DOMAINS: [(&str, &str); 6] = [
    ("cn-", "amazonaws.com.cn"),
    ("eusc-", "amazonaws.eu"),
    ("eu-isoe-", "cloud.adc-e.uk"),
    ("us-iso-", "c2s.ic.gov"),
    ("us-isob-", "sc2s.sgov.gov"),
    ("us-isof-", "csp.hci.ic.gov"),
];

/// The URL of one of Amazon's services in `region`.
pub(super) fn endpoint(service: &str, region: &str) -> String {
    let own = DOMAINS.iter().find(|(start, _)| region.starts_with(start));
    format!("https://{service}.{region}.{}", own.map_or("amazonaws.com", |(_, domain)| domain))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_region_has_the_domain_of_its_partition() {
        for (service, region, url) in [
            ("s3", "eu-central-1", "https://s3.eu-central-1.amazonaws.com"),
            ("s3", "us-gov-west-1", "https://s3.us-gov-west-1.amazonaws.com"),
            ("s3", "cn-north-1", "https://s3.cn-north-1.amazonaws.com.cn"),
            ("sts", "eusc-de-east-1", "https://sts.eusc-de-east-1.amazonaws.eu"),
        ] {
            assert_eq!(endpoint(service, region), url);
        }
    }
}
