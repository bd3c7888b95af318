//! The shared credentials file of the AWS tools, which keeps the secret out of the environment.
//!
//! The file is read for each request. So a replaced secret needs no restart, and a missing file
//! fails the archive, but does not keep a member from starting.

use std::env;
use std::path::PathBuf;
use std::sync::Arc;

use object_store::CredentialProvider;
use object_store::aws::AwsCredential;

use crate::auth::{IfExposed, KeyFileError, read_private_file};
use crate::runtime::blocking;

/// One profile of a credentials file.
#[derive(Clone, Debug)]
pub(super) struct CredentialsFile {
    path: PathBuf,
    profile: String,
}

/// Why the file gives no credentials. The messages quote nothing from it.
#[derive(Debug, thiserror::Error)]
enum CredentialsFileError {
    #[error("AWS_SHARED_CREDENTIALS_FILE: {0}")]
    Unreadable(#[from] KeyFileError),
    #[error(
        "{} needs aws_access_key_id and aws_secret_access_key in the section [{}]",
        .0.path.display(), .0.profile
    )]
    Incomplete(CredentialsFile),
}

impl CredentialsFile {
    pub(super) fn from_environment() -> Option<Self> {
        let path = env::var_os("AWS_SHARED_CREDENTIALS_FILE").filter(|it| !it.is_empty())?;
        let profile = env::var("AWS_PROFILE").ok().filter(|it| !it.is_empty());
        Some(Self { path: path.into(), profile: profile.unwrap_or("default".to_owned()) })
    }

    fn read(self) -> Result<AwsCredential, CredentialsFileError> {
        let text = read_private_file(&self.path, IfExposed::Allow)?;
        parse(&text, &self.profile).ok_or(CredentialsFileError::Incomplete(self))
    }
}

#[async_trait::async_trait]
impl CredentialProvider for CredentialsFile {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let file = self.clone();
        let read = blocking(move || file.read()).await;
        read.map(Arc::new)
            .map_err(|error| object_store::Error::Generic { store: "S3", source: error.into() })
    }
}

fn parse(text: &str, profile: &str) -> Option<AwsCredential> {
    let header = format!("[{profile}]");
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
    let section = lines.skip_while(|line| !line.starts_with(&header)).skip(1);
    let section = section.take_while(|line| !line.starts_with('['));
    let settings = Vec::from_iter(section.filter_map(|line| line.split_once('=')));
    let setting = |wanted: &str| {
        let (_, value) =
            settings.iter().find(|(name, _)| name.trim().eq_ignore_ascii_case(wanted))?;
        // The library panics on a value that cannot be an HTTP header.
        let is_usable = |value: &&str| !value.is_empty() && !value.contains(char::is_control);
        Some(value.trim()).filter(is_usable).map(str::to_owned)
    };
    Some(AwsCredential {
        key_id: setting("aws_access_key_id")?,
        secret_key: setting("aws_secret_access_key")?,
        token: setting("aws_session_token"),
    })
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn only_the_chosen_profile_is_read() {
        let text = "# a comment\r\n[other]\r\naws_access_key_id=o\r\naws_secret_access_key=p\r\n\
            aws_session_token = t==\r\n\r\n[default] # ours\n# aws_access_key_id = old\n\
            AWS_ACCESS_KEY_ID = id\n aws_secret_access_key = a=b/c \n\
            [half]\naws_access_key_id = h\n[odd]\naws_access_key_id = a\0\naws_secret_access_key=b";
        let read = |profile| parse(text, profile).map(|it| (it.key_id, it.secret_key, it.token));
        assert_eq!(read("default"), Some(("id".into(), "a=b/c".into(), None)));
        assert_eq!(read("other"), Some(("o".into(), "p".into(), Some("t==".into()))));
        for profile in ["half", "odd", "absent", "def"] {
            assert_eq!(read(profile), None, "{profile}");
        }
    }
}
